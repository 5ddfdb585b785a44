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
	case asked, j.Leftovers == "kill":
		return nil, j.holdUntilSurvivorsExit(<-j.stopInTime())
	case j.Leftovers == "wait":
		j.noteLeftovers(j.tree.Processes(), "waiting until all have exited")
		return nil, j.waitForAll()
	case j.LeaveHeld: // a step may start a server for the next step
		j.noteLeftovers(j.tree.Processes(), "pawl can't stop leftover processes if the lock is lost later")
		return nil, nil
	case j.Leftovers == "auto":
		if abandoned, err = j.waitForWorkers(); len(abandoned) > 0 || err != nil {
			return abandoned, err
		}
	}
	j.noteLeftovers(j.tree.Processes(), "the lock is released anyway")
	return nil, nil
}

// waitForAll waits until the tree is empty. It stops the tree when --max-runtime passes.
func (j *Job) waitForAll() error {
	for !j.tree.Empty() {
		overtime, err := j.holdForLeftovers(leftoverPoll)
		if err != nil {
			return err
		}
		if overtime {
			return j.stopAfterMaxRuntime()
		}
	}
	return nil
}

// waitForWorkers waits for the working processes, until [proc.LeftoverLimit] or --max-runtime has
// passed, and returns those that remain. It does not stop them then, because one may be a server that
// the command has deployed.
func (j *Job) waitForWorkers() ([]proc.Process, error) {
	began, told, overtime := time.Now(), false, false
	var listed time.Time
	for !j.tree.Empty() {
		waited := time.Since(began)
		giveUp := overtime || waited >= proc.LeftoverLimit
		if giveUp || time.Since(listed) >= min(waited/10, silentWait) { // a listing is expensive on a busy host
			listed = time.Now()
			working := j.tree.Working()
			if len(working) == 0 || giveUp {
				return working, nil
			}
			if waited >= silentWait && !told {
				told = true
				j.Note("note: %s; waiting up to %s before releasing the lock (--leftovers=%s). To leave a server running, pass --leftovers warn",
					stillRunning(working), plain.Duration(proc.LeftoverLimit), j.Leftovers)
			}
		}

		var err error
		if overtime, err = j.holdForLeftovers(leftoverPoll); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// holdForLeftovers holds the lock for up to d, and reports whether --max-runtime has passed meanwhile. It
// stops the leftover processes if a signal or a release request asks for that. With --on-lost=kill it
// also stops them if the lease is lost or about to expire.
func (j *Job) holdForLeftovers(d time.Duration) (overtime bool, err error) {
	select {
	case s := <-j.signals:
		if proc.Stops(s) {
			// After a Ctrl-C, this call records that the terminal has already signalled the
			// leftover processes, so that they are not signalled twice.
			j.pass(s)
			return false, j.holdUntilSurvivorsExit(<-j.stopInTime())
		}
	case r := <-j.requests:
		// The command has already exited. If the --on-request signal would have stopped it,
		// stop its leftover processes instead.
		j.passRequest(r)
		if proc.Stops(j.RequestSignal) {
			return false, j.holdUntilSurvivorsExit(<-j.stopInTime())
		}
	case <-j.overtime:
		return true, nil
	case <-time.After(d):
	}
	if !j.mayGoOn() {
		return false, j.lost()
	}
	return false, nil
}

func (j *Job) noteLeftovers(left []proc.Process, consequence string) {
	if len(left) > 0 {
		j.Note("note: %s; %s (--leftovers=%s)", stillRunning(left), consequence, j.Leftovers)
	}
}

func (j *Job) reportAbandoned(left []proc.Process, exit proc.Exit) {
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
