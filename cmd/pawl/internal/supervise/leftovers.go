package supervise

import (
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

const (
	leftoverPoll = 20 * time.Millisecond
	silentWait   = time.Second // most leftovers, such as a logger, exit right after the command
)

// handleLeftovers deals with the processes that have outlived the command. It returns those that are
// still working when pawl gives up waiting for them.
func (j *Job) handleLeftovers(asked bool) (abandoned []proc.Process, err error) {
	switch {
	case j.tree.Empty():
		return nil, nil
	case asked:
		return nil, j.stopLeftovers(j.newReprieve())
	case j.Leftovers == "kill":
		return nil, j.stopLeftovers(reprieve{})
	case j.Leftovers == "wait":
		j.noteLeftovers(j.tree.Processes(), "waiting until all have exited")
		return nil, j.waitForAll()
	case j.LeaveHeld: // a step may start a server for the next step
		j.noteLeftovers(j.tree.Processes(), "pawl can't stop leftover processes if the lock is lost later")
		return nil, nil
	case j.Leftovers == "auto" && j.IsInit:
		return nil, j.endContainer(j.waitForWorkers())
	case j.Leftovers == "auto":
		// One of the processes may be a server that the command has deployed, so nothing may stop them
		// from now on, not even pawl's death.
		j.tree.Detach()
		j.over.Store(true)
		j.endedLocked = true
		if abandoned = j.waitForWorkers(); len(abandoned) > 0 {
			return abandoned, nil
		}
	}
	j.noteLeftovers(j.tree.Processes(), "the lock is released anyway")
	return nil, nil
}

func (j *Job) stopLeftovers(r reprieve) error {
	return j.holdUntilSurvivorsExit(<-j.stopInTime(r))
}

// endContainer stops all leftover processes, of which working are those that pawl has waited for. When
// PID 1 exits, the kernel would kill them without a warning, and after the release.
func (j *Job) endContainer(working []proc.Process) error {
	const consequence = "stopping them, because pawl is PID 1"
	switch {
	case j.tree.Empty():
		return nil
	case !j.mayGoOn():
		return j.lost()
	case j.cutShort != nil:
		return j.stopLeftovers(j.newReprieve())
	case len(working) > 0:
		j.Say("%s; %s", stillRunning(working), consequence)
	default:
		j.noteLeftovers(j.tree.Processes(), consequence)
	}
	return j.stopLeftovers(reprieve{})
}

// waitForAll waits until the tree is empty. It stops the tree after --max-runtime, a stop signal or a
// release request that stands for one, and as --on-lost says.
func (j *Job) waitForAll() error {
	for !j.tree.Empty() {
		switch j.pauseForLeftovers() {
		case releaseRequested:
			j.cutShort = j.RequestSignal // the command would have died of it
			fallthrough
		case stopSignal:
			return j.stopLeftovers(j.newReprieve())
		case overtime:
			return j.stopAfterMaxRuntime()
		case ctrlZ:
			j.suspend(proc.GetsCtrlC(j.NewGroup))
		}
		if !j.mayGoOn() {
			return j.lost()
		}
	}
	return nil
}

// waitForWorkers waits for the working processes, and returns those that remain when it gives up. It
// stops none of them.
func (j *Job) waitForWorkers() []proc.Process {
	began, told := time.Now(), false
	end := began.Add(proc.LeftoverLimit)
	var listed time.Time
	for !j.tree.Empty() {
		waited := time.Since(began)
		giveUp := !time.Now().Before(end) || !j.mayWait()
		if giveUp || time.Since(listed) >= min(waited/10, silentWait) { // a listing is expensive on a busy host
			listed = time.Now()
			working := j.tree.Working()
			if len(working) == 0 || giveUp {
				return working
			}
			if waited >= silentWait && !told {
				told = true
				j.Note("note: %s; waiting up to %s before releasing the lock (--leftovers=%s). To leave a server running, pass --leftovers warn",
					stillRunning(working), plain.Duration(proc.LeftoverLimit), j.Leftovers)
			}
		}

		switch j.pauseForLeftovers() {
		case stopSignal, releaseRequested:
			if j.IsInit { // only PID 1 gets a container's signal, and must pass it on
				return j.tree.Working()
			}
			// The sender may have signalled the workers too, and they need the lock for their clean-up.
			if j.StopTimeout < time.Until(end) {
				end, told = time.Now().Add(j.StopTimeout), true
				j.Note("releasing the lock within %s, without stopping any process (see --stop-timeout)", plain.Duration(j.StopTimeout))
			}
		case ctrlZ: // the user wants the terminal back, and a server must not stay frozen
			j.tree.Continue()
			end = time.Now()
		case overtime:
			end = time.Now()
		}
	}
	return nil
}

// mayWait reports whether the lease allows waitForWorkers to go on. Only PID 1 needs time to stop the
// processes before the lease expires.
func (j *Job) mayWait() bool {
	if j.mayGoOn() {
		return true
	}
	return !j.IsInit && j.leases.Check(0) == nil
}

// An interruption is what has ended a pause in the wait for leftover processes.
type interruption int

const (
	uninterrupted    interruption = iota
	stopSignal                    // it is now in Job.cutShort
	releaseRequested              // and the signal of --on-request would have stopped the command
	ctrlZ
	overtime // --max-runtime has passed
)

// pauseForLeftovers holds the lock until it is time to look at the leftover processes again.
func (j *Job) pauseForLeftovers() interruption {
	select {
	case s := <-j.signals:
		if proc.Stops(s) {
			// After a Ctrl-C, this call records that the terminal has already signalled the
			// leftover processes, so that they are not signalled twice.
			j.pass(s)
			j.cutShort = s
			return stopSignal
		}
	case r := <-j.requests:
		j.passRequest(r)
		if proc.Stops(j.RequestSignal) {
			return releaseRequested
		}
	case <-j.suspends:
		return ctrlZ
	case <-j.overtime:
		return overtime
	case <-time.After(leftoverPoll):
	}
	return uninterrupted
}

func (j *Job) noteLeftovers(left []proc.Process, consequence string) {
	if len(left) > 0 {
		j.Note("note: %s; %s (--leftovers=%s)", stillRunning(left), consequence, j.Leftovers)
	}
}

func (j *Job) reportAbandoned(left []proc.Process, exit proc.Exit) {
	if len(left) == 0 {
		return
	}
	j.Say("%s exited with %d, but %s, and now without the lock %s", j.name(), exit.Code, stillRunning(left), j.names())
	j.More("to leave a server running, pass --leftovers warn; for workers, pass --leftovers wait or --leftovers kill")
}

func stillRunning(left []proc.Process) string {
	verb := "are"
	if len(left) == 1 {
		verb = "is"
	}
	return plain.Count(len(left), "process", "processes") + " started by the command " + verb + " still running (" + listed(left) + ")"
}
