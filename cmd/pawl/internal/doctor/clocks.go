package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A Reading is a measurement of the offset between a server's clock and the local clock. The offset is
// a range, because the server read its clock at an unknown moment between the request and the
// response.
type Reading struct {
	At       time.Time     // when the request was sent, with a monotonic clock reading
	Low, Off time.Duration // the server's clock is ahead of the local clock by at least Low and at most Off
	Err      error
}

// ReadClock measures the offset between a server's clock and the local clock. The function ask
// requests the server's time.
func ReadClock(ask func() (time.Time, error)) Reading {
	sent := time.Now()
	now, err := ask()
	answered := sent.Add(time.Since(sent))
	return Reading{sent, now.Sub(answered), now.Sub(sent), err}
}

// Apart returns the smallest clock offset that r proves: the value closest to zero between r.Low and
// r.Off. The result is negative if the server's clock is behind.
func (r Reading) Apart() time.Duration {
	switch {
	case r.Low > 0:
		return r.Low
	case r.Off < 0:
		return r.Off
	}
	return 0
}

// Closer returns the more precise of two readings.
func (r Reading) Closer(o Reading) Reading {
	otherIsCloser := o.Err == nil && o.Off-o.Low < r.Off-r.Low
	if r.Err != nil || otherIsCloser {
		return o
	}
	return r
}

// Stepped returns a lower bound on how far the server's clock jumped between two readings: r, and the
// argument later. The result is negative for a jump backwards, and 0 if the readings don't prove a jump.
func (r Reading) Stepped(later Reading) time.Duration {
	// Both offsets are relative to the local wall clock, which may itself have jumped between the two
	// readings. The size of that local jump is the elapsed wall-clock time minus the elapsed monotonic
	// time. Adding it to the change of the offset leaves only the server's jump.
	set := later.At.Round(0).Sub(r.At.Round(0)) - later.At.Sub(r.At)
	low, high := later.Low-r.Off+set, later.Off-r.Low+set
	rate := later.At.Sub(r.At) / 100 // allow the clocks' rates to differ by 1%
	switch {
	case low > rate:
		return low
	case high < -rate:
		return high
	}
	return 0
}

const (
	MaxOffset  = 500 * time.Millisecond // the largest acceptable clock offset; a quorum node that is further from the others gets no vote
	BetweenTwo = 5 * time.Millisecond
)

// NeedsMoreSamples reports whether a measurement of the latency, which has taken times so far, sends another
// request. It sends 20 to a nearby server, and as few as 5 to a distant one.
func NeedsMoreSamples(times []time.Duration) bool {
	if len(times) < 5 {
		return true
	}
	onTheNetwork := time.Duration(len(times)) * slices.Min(times) // a stall must not end the measurement
	return len(times) < 20 && onTheNetwork < 400*time.Millisecond
}

// Agrees records the finding for check c: a warning if r shows that the server's clock is more than
// MaxOffset from the local clock.
func (e *Exam) Agrees(c string, server string, r Reading) {
	switch d := r.Apart(); {
	case d.Abs() > MaxOffset:
		e.Found(c, Warn, server, "synchronise the clocks, for example with chrony", "the server's clock is %s %s this machine's", plain.Duration(d.Abs()), Ahead(d))
	default:
		e.Found(c, Pass, server, "", "the server's clock agrees with this machine's to within %s", plain.Duration(max(r.Off.Abs(), r.Low.Abs())))
	}
}

// Timed measures the store's latency, and records the finding. It times repeated calls of the function
// ask, which must send a request to the store.
func (e *Exam) Timed(ctx context.Context, ask func(context.Context) error) {
	var times []time.Duration
	for NeedsMoreSamples(times) {
		sent := time.Now()
		if err := ask(ctx); err != nil {
			e.Found(Latency, Fail, "", "", "the store has stopped responding: %v", err)
			return
		}
		times = append(times, time.Since(sent))
	}
	e.Speed("", times)
}

// Ahead returns the words for the direction of the clock offset d: "behind" or "ahead of".
func Ahead(d time.Duration) string {
	if d < 0 {
		return "behind"
	}
	return "ahead of"
}

// Speed records the latency finding for a server, by comparing the slowest of its response times with
// the TTL.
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

// Microseconds formats a duration that may be far below a millisecond.
func Microseconds(d time.Duration) string {
	if d < 10*time.Millisecond {
		return d.Round(10 * time.Microsecond).String()
	}
	return plain.Duration(d)
}
