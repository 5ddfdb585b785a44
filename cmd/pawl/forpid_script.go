package main

import (
	"bytes"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
	"github.com/pawlock/pawl/driver"
)

// scriptFlags are the flags of pawl acquire for the process of --for-pid.
type scriptFlags struct {
	pid       int
	leftovers string
	onLost    string
}

func (f *scriptFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.IntVar(&f.pid, "for-pid", 0, "renew the lock until process `pid` exits, then release it")
	flags.StringVar(&f.leftovers, "leftovers", "auto", "with --for-pid, the `action` for processes that outlive the script: auto (wait up to 2m), warn (don't wait), wait or kill")
	flags.StringVar(&f.onLost, "on-lost", "kill", "with --for-pid, the `action` on the script when the lock is lost: kill, signal:NAME or ignore")
}

// A scriptPolicy says what the renewer does to its script. The zero value stops nothing.
type scriptPolicy struct {
	Leftovers  string         `json:"leftovers"`
	OnLost     string         `json:"on_lost"`
	LostSignal syscall.Signal `json:"lost_signal"`
}

// findScript returns the process of --for-pid, or nil without that flag.
func (p *program) findScript(cmd *cobra.Command, f scriptFlags) (script *proc.Script, policy scriptPolicy, err error) {
	if !cmd.Flags().Changed("for-pid") {
		if p.wasTyped("leftovers") || p.wasTyped("on-lost") {
			return nil, policy, usage("--leftovers and --on-lost need --for-pid, because otherwise nothing watches the script")
		}
		return nil, policy, nil
	}
	if script, err = proc.FindScript(f.pid); err != nil {
		return nil, policy, usage("--for-pid: %v", err)
	}
	if err := checkLeftovers(f.leftovers); err != nil {
		return nil, policy, err
	}
	policy.Leftovers = f.leftovers
	if policy.OnLost, policy.LostSignal, err = parseOnLost(f.onLost); err != nil {
		return nil, policy, err
	}

	if !script.Stoppable() {
		policy.OnLost = "ignore"
		if policy.Leftovers == "kill" {
			policy.Leftovers = "auto"
		}
	}
	return script, policy, nil
}

// A watchedScript is the script of --for-pid, in the process that renews its locks.
type watchedScript struct {
	*proc.Script
	scriptPolicy
	ttl time.Duration

	deadlines sync.Map // key to its lease's deadline after the last renewal; a loss changes the lease's own
	stopOnce  sync.Once
}

// stopGrace is the time from SIGTERM to SIGKILL, as in pawl run.
func (w *watchedScript) stopGrace() time.Duration { return min(5*time.Second, w.ttl/4) }

// awaitEnd returns when the script has exited, and its processes no longer need the lock.
func (w *watchedScript) awaitEnd() {
	w.Wait()
	exited := time.Now()
	switch w.Leftovers {
	case "warn":
	case "wait":
		w.AwaitLeftovers(forever)
	case "kill":
		w.Stop(w.stopGrace())
	default:
		w.AwaitLeftovers(proc.LeftoverLimit)
	}
	w.AwaitStoppedSteps(exited, w.ttl)
}

func (w *watchedScript) noteRenewal(l *pawl.Lease) {
	deadline := l.Deadline()
	if l.Valid() { // check this last, because the deadline of a lost lease is the time of its loss
		w.deadlines.Store(l.Key(), deadline)
	}
}

// ranOut reports whether l, which is lost, was not renewed in time.
func (w *watchedScript) ranOut(l *pawl.Lease, lost *pawl.LostError) bool {
	if lost.Reason == driver.Suspended {
		return true
	}
	deadline, known := w.deadlines.Load(l.Key())
	return known && time.Until(deadline.(time.Time)) < w.ttl/20 // the lease has a clock of its own, so allow for a difference
}

// stopAfterLoss stops the script if l was force-released, or has run out. A claim that is merely gone
// stops nothing, because the script may have released it.
func (p *program) stopAfterLoss(w *watchedScript, l *pawl.Lease) {
	lost, ok := errors.AsType[*pawl.LostError](l.Check(0))
	mayStop := w.OnLost == "kill" || w.OnLost == "signal"
	if !ok || !mayStop || !w.Running() {
		return
	}

	why, grace := "forced", w.stopGrace()
	switch {
	case lost.Reason == driver.Forced && lost.Notice != nil:
		why = "forced by " + view.ByWhom(lost.Notice.By)
	case lost.Reason == driver.Forced:
	case w.ranOut(l, lost):
		why, grace = "not renewed in time", l.Margin()/2 // the store frees the key after the margin
	default:
		return
	}

	w.stopOnce.Do(func() {
		var message bytes.Buffer
		(&program{err: &message, color: "never", logFormat: p.logFormat}).say("LOCK LOST %s (token %d): %s; signalling the script of --for-pid (--on-lost=%s)",
			plain.Quote(l.Key()), l.Token().Number, why, w.OnLost)
		w.Tell(message.Bytes())
		if w.OnLost == "signal" {
			w.Signal(w.LostSignal)
		} else {
			w.Stop(grace)
		}
	})
}
