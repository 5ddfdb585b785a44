package supervise

import (
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

// A releaseRequest is somebody's wish that the lock key be released.
type releaseRequest struct {
	key string
	pawl.Notice
}

// requestsKept is how many requests wait for the job. More would tell the command nothing new.
const requestsKept = 16

// noteRequest is called by the client, so it does not wait.
func (j *Job) noteRequest(l *pawl.Lease, n pawl.Notice) {
	j.Events.tell(event{Event: "release_requested", Lock: l.Key(), Fence: l.Token().Number, By: view.ByWhom(n.By), Reason: n.Why})
	select {
	case j.requests <- releaseRequest{l.Key(), n}:
	default:
	}
}

// passRequest prints r, and sends the signal of --on-request.
func (j *Job) passRequest(r releaseRequest) {
	by, why, then := "somebody", "", j.name()+" keeps running (see --on-request)"
	if r.By != "" {
		by = view.ByWhom(r.By)
	}
	if r.Why != "" {
		why = " (" + plain.Text(r.Why) + ")"
	}
	if j.RequestSignal != 0 {
		then = signalName(j.RequestSignal) + " sent to " + j.name()
	}
	// The message comes first, because the signal may end everything. But a reader that does
	// not read standard error must not keep the job from watching its lease.
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		j.Note("%s asks you to release %s%s; %s", by, plain.Quote(r.key), why, then)
	}()
	select {
	case <-printed:
	case <-time.After(j.Timing.Margin / 10):
	}
	if j.RequestSignal != 0 {
		j.tree.Signal(j.RequestSignal)
	}
}
