package forpid

import (
	"bytes"
	"context"
	"errors"
	"math"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
	"github.com/pawlock/pawl/driver"
)

// A Policy says what the renewer does to its script. The zero value stops nothing.
type Policy struct {
	Leftovers  string         `json:"leftovers"`
	OnLost     string         `json:"on_lost"`
	LostSignal syscall.Signal `json:"lost_signal"`
}

// A watchedScript is the script of --for-pid, in the process that renews its locks.
type watchedScript struct {
	*proc.Script
	Policy
	ttl       time.Duration
	stderr    *os.File // the renewer's own, which may be the script's too
	logFormat string

	deadlines sync.Map // key to its lease's deadline after the last renewal; a loss changes the lease's own
	stopOnce  sync.Once
}

// stopGrace is the time from SIGTERM to SIGKILL, as in pawl run.
func (w *watchedScript) stopGrace() time.Duration { return min(5*time.Second, w.ttl/4) }

// awaitEnd returns when the script has exited, and its processes no longer need the lock.
func (w *watchedScript) awaitEnd() {
	go w.CloseAfterScript(w.stderr)
	w.Wait()
	_ = w.stderr.Close() // its reader may wait for the end
	exited := time.Now()
	switch w.Leftovers {
	case "warn":
	case "wait":
		w.AwaitLeftovers(math.MaxInt64)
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

// forgotten reports whether the store has lost the grant of l: it pauses new locks, and does not know the
// token. Neither is enough alone. A clean restart pauses too, and the token of a released key expires.
func forgotten(store driver.Backend, l *pawl.Lease) bool {
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	server, err := store.Inspect(ctx, l.Key(), driver.Query{Limit: 1, Pauses: driver.ServerOfKey})
	if err != nil || len(server.Pauses) == 0 {
		return false
	}
	key, err := store.Inspect(ctx, l.Key(), driver.Query{Limit: 1})
	return err == nil && key.Last < l.Token().Number
}

// stopAfterLoss stops the script if l was force-released, has run out, or was lost by the store. Any
// other claim that is gone stops nothing, because the script may have released it.
func (w *watchedScript) stopAfterLoss(store driver.Backend, l *pawl.Lease) {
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
	case forgotten(store, l):
		why = "the store has lost it"
	default:
		return
	}

	w.stopOnce.Do(func() {
		var message bytes.Buffer
		printer := console.Printer{Err: &message, Style: console.Style{Color: "never", LogFormat: w.logFormat}}
		printer.Say("LOCK LOST %s (token %d): %s; signalling the script of --for-pid (--on-lost=%s)",
			plain.Quote(l.Key()), l.Token().Number, why, w.OnLost)
		w.Tell(message.Bytes(), w.stderr)
		if w.OnLost == "signal" {
			w.Signal(w.LostSignal)
		} else {
			w.Stop(grace)
		}
	})
}
