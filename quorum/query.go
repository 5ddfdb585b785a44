package quorum

import (
	"context"
	"time"

	"github.com/pawlock/pawl/internal/ballot"
)

// These limit the wait for a majority of the nodes. The caller's context can shorten the wait, and
// Options.Timeout can lengthen it.
const (
	queryTimeout = time.Second
	listTimeout  = time.Minute
)

// A nodeResponses holds the nodes' responses to one request, indexed by node. The function queryNodes
// fills it.
type nodeResponses[T any] struct {
	values []T
	ok     []bool
	errs   []error
}

// queryNodes sends a request to all nodes concurrently, and collects the results. The callback ask sends
// the request to one node, and the callback start runs each such call on a goroutine. queryNodes fails
// unless a majority responds within limit.
//
// After a majority has responded, queryNodes gives the other nodes as much time again as the majority
// took. From then on it returns as soon as the callback clear reports that the missing responses
// can't change the result, or after another queryTimeout (or Options.Timeout, if that is longer).
func queryNodes[T any](ctx context.Context, b *Backend, op string, limit time.Duration, start func(func()), ask func(context.Context, *nodeState) (T, error), clear func(*nodeResponses[T]) bool) (*nodeResponses[T], error) {
	type answer struct {
		node int
		seen T
		err  error
	}
	began, limit := b.now(), max(limit, b.opts.Timeout)
	answers := make(chan answer, len(b.nodes))
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	for i, s := range b.nodes {
		start(func() {
			a := answer{node: i}
			_, a.err = s.ask(ballot.Find, everyNode, func() (t time.Time, err error) {
				a.seen, err = ask(inner, s)
				return t, err
			})
			answers <- a
		})
	}
	s := &nodeResponses[T]{values: make([]T, len(b.nodes)), ok: make([]bool, len(b.nodes)), errs: make([]error, len(b.nodes))}
	end, patience := time.NewTimer(limit), time.NewTimer(limit)
	defer end.Stop()
	defer patience.Stop()
	verdicts := make([]ballot.Verdict, len(b.nodes))
	for over, hurried := false, false; !over; {
		select {
		case a := <-answers:
			s.values[a.node] = a.seen
			s.ok[a.node] = a.err == nil
			s.errs[a.node] = a.err
			verdicts[a.node] = verdict(ballot.Find, a.err)

			if a.err == nil && s.answers() == b.majority() {
				patience.Reset(max(b.now()-began, minPause))
			}
			if a.err != nil && s.failures() == len(b.nodes)-b.majority()+1 {
				// A majority is now impossible. Wait briefly, so that the error can include the other
				// nodes' failures.
				end.Reset(min(max(b.now()-began, lateProbe), began+limit-b.now()))
			}
		case <-patience.C:
			hurried = true
			end.Reset(min(max(queryTimeout, b.opts.Timeout), began+limit-b.now()))
		case <-end.C:
			over = true
		case <-ctx.Done():
			if s.answers() < b.majority() {
				return nil, context.Cause(ctx)
			}
			over = true
		}

		switch {
		case over:
		case s.pending() == 0, // all nodes have responded
			hurried && clear(s): // the missing responses can't change the result
			over = true
		}
	}
	if s.answers() < b.majority() {
		return nil, b.noMajority(op, "too few nodes responded", verdicts, s.errs)
	}
	return s, nil
}

// answers returns the number of nodes that responded successfully.
func (s *nodeResponses[T]) answers() int {
	n := 0
	for _, ok := range s.ok {
		if ok {
			n++
		}
	}
	return n
}

// failures returns the number of nodes whose request failed.
func (s *nodeResponses[T]) failures() int {
	n := 0
	for _, err := range s.errs {
		if err != nil {
			n++
		}
	}
	return n
}

// pending returns the number of nodes whose request has neither succeeded nor failed yet.
func (s *nodeResponses[T]) pending() int { return len(s.ok) - s.answers() - s.failures() }

// runUntracked runs f on a goroutine that Close does not wait for.
func runUntracked(f func()) { go f() }
