package supervise

import (
	"context"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

// tidyUp is how long a command has to stop by itself at a Ctrl-Z.
const tidyUp = 300 * time.Millisecond

// suspend stops the command, and then this process. It is called after a Ctrl-Z, or if
// the command has stopped itself, like a shell at suspend. The user gets the terminal
// back only if this process stops too.
//
// Nobody renews the lock meanwhile. suspend returns when this process goes on. If the
// lock is lost by then, the command stays stopped.
func (j *Job) suspend(typed bool) {
	if !proc.Resumable() {
		return
	}
	lease := j.leases
	ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
	_ = lease.Renew(ctx) // to have all of the TTL; a failure has been told
	cancel()
	grace := time.Duration(0)
	if typed {
		grace = tidyUp
	}
	j.tree.Pause(grace)
	left := time.Until(lease.Deadline())
	j.Note("suspended; %s until %s (%s)", yours(len(lease.MultiLease)), lease.Deadline().Format("15:04:05"), plain.Duration(left))
	j.Events.tell(event{Event: "suspended", Fence: lease.first().Token().Number, EndsIn: view.Milliseconds(max(0, left))})
	select {
	case <-j.suspends: // of the same Ctrl-Z
	default:
	}
	j.alone = nil
	proc.Suspend()
	if lease.Check(j.notice()) != nil && j.OnLost == "kill" {
		return // it is going to be killed, and need not run before
	}
	j.tree.Resume()
	j.Events.tell(event{Event: "resumed", Fence: lease.first().Token().Number, EndsIn: view.Milliseconds(max(0, time.Until(lease.Deadline())))})
}

func yours(locks int) string {
	if locks > 1 {
		return "the locks are yours"
	}
	return "the lock is yours"
}

// A toleration notes what we have done about a lost lock if the command may go on.
type toleration struct {
	warned bool // the command was sent its signal
	told   bool // the loss was told
}

// mayGoOn reports whether the command may go on, as the lease or --on-lost have
// it.
func (j *Job) mayGoOn() bool {
	if j.leases.Check(j.notice()) == nil {
		return true
	}
	if j.OnLost == "kill" {
		return false
	}
	lease := j.leases.weakest()
	since := j.sinceRenewed(lease)
	lost := lostReason(lease)
	warning := ""
	if j.OnLost == "signal" && !j.tolerant.warned {
		j.tolerant.warned = true
		j.tree.Signal(j.LostSignal)
		warning = ": " + signalName(j.LostSignal) + " sent"
		if lost == nil {
			j.Say("%s was not renewed for %s, and expires in %s\n      %s keeps running%s (--on-lost=signal)", plain.Quote(lease.Key()),
				plain.Duration(since), plain.Duration(time.Until(lease.Deadline())), j.name(), warning)
		}
	}
	if lost != nil && !j.tolerant.told {
		j.tolerant.told = true
		j.stopping.Store(true)
		j.Say("LOCK LOST %s (token %d): %s\n      %s keeps running without the lock%s (--on-lost=%s)%s", plain.Quote(lease.Key()), lease.Token().Number,
			j.lostWhy(lost, since), j.name(), warning, j.OnLost, j.successor(lease))
		j.tellLoss(lease, lost)
	}
	return true
}
