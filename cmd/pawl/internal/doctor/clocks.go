package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A Reading is what a server's clock said, and how long that took to learn. The
// server read its clock at some moment between the two offsets' request and answer.
type Reading struct {
	At       time.Time     // when it was asked, with our monotonic clock
	Low, Off time.Duration // how far its clock is ahead of ours: from low to off
	Err      error
}

// ReadClock reads a clock with ask.
func ReadClock(ask func() (time.Time, error)) Reading {
	sent := time.Now()
	now, err := ask()
	answered := sent.Add(time.Since(sent))
	return Reading{sent, now.Sub(answered), now.Sub(sent), err}
}

// Apart returns how far the clock is from ours at least, negative if behind.
func (r Reading) Apart() time.Duration {
	switch {
	case r.Low > 0:
		return r.Low
	case r.Off < 0:
		return r.Off
	}
	return 0
}

// Closer returns the more exact of two readings.
func (r Reading) Closer(o Reading) Reading {
	otherIsCloser := o.Err == nil && o.Off-o.Low < r.Off-r.Low
	if r.Err != nil || otherIsCloser {
		return o
	}
	return r
}

// Stepped returns by how much the clock has moved at least between two readings,
// beyond the time that passed between them.
func (r Reading) Stepped(later Reading) time.Duration {
	// Both readings count from our own clock, which may itself have been set: what
	// counts is how much of our monotonic time went by.
	set := later.At.Round(0).Sub(r.At.Round(0)) - later.At.Sub(r.At)
	low, high := later.Low-r.Off+set, later.Off-r.Low+set
	rate := later.At.Sub(r.At) / 100 // clocks may run at rates so unequal
	switch {
	case low > rate:
		return low
	case high < -rate:
		return high
	}
	return 0
}

const (
	MaxOffset  = 500 * time.Millisecond // beyond it a server has no vote in a quorum
	Questions  = 20                     // to measure the latency with
	BetweenTwo = 5 * time.Millisecond
)

// Agrees compares the clock of a server with ours.
func (e *Exam) Agrees(c string, server string, r Reading) {
	switch d := r.Apart(); {
	case d.Abs() > MaxOffset:
		e.Found(c, Warn, server, "synchronise the clocks, for example with chrony", "the server's clock is %s %s this machine's", plain.Duration(d.Abs()), Ahead(d))
	default:
		e.Found(c, Pass, server, "", "the server's clock agrees with this machine's to within %s", plain.Duration(max(r.Off.Abs(), r.Low.Abs())))
	}
}

// Timed measures how fast a store answers by its answers to ask.
func (e *Exam) Timed(ctx context.Context, ask func(context.Context) error) {
	var times []time.Duration
	for range Questions {
		sent := time.Now()
		if err := ask(ctx); err != nil {
			e.Found(Latency, Fail, "", "", "the store has stopped responding: %v", err)
			return
		}
		times = append(times, time.Since(sent))
	}
	e.Speed("", times)
}

// Ahead says on which side a clock is.
func Ahead(d time.Duration) string {
	if d < 0 {
		return "behind"
	}
	return "ahead of"
}

// Speed compares how long answers took with the TTL.
func (e *Exam) Speed(server string, times []time.Duration) {
	slices.Sort(times)
	middle, worst := times[len(times)/2], times[len(times)-1]
	text := "the median latency is %s, and the slowest of %d requests took %s"
	args := []any{Microseconds(middle), len(times), Microseconds(worst)}
	const do = "use a longer --ttl, or a closer store"
	switch {
	case worst > e.TTL/3:
		e.Found(Latency, Fail, server, do, text+": longer than the renewal interval, which is a third of the %s TTL", append(args, plain.Duration(e.TTL))...)
	case worst > e.TTL/10:
		e.Found(Latency, Warn, server, do, text+", more than a tenth of the %s TTL", append(args, plain.Duration(e.TTL))...)
	default:
		e.Found(Latency, Pass, server, "", text, args...)
	}
}

// Microseconds writes a duration that may be far below a millisecond.
func Microseconds(d time.Duration) string {
	if d < 10*time.Millisecond {
		return d.Round(10 * time.Microsecond).String()
	}
	return plain.Duration(d)
}
