// Package fencetest is the conformance suite for implementations of [fence.Guard]. Each subtest
// of [Run] checks one guarantee.
package fencetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// A Harness tells the suite how to set up and test a guard implementation.
type Harness struct {
	// New prepares a store for t. The store may be new, or shared with concurrent tests, because no
	// two tests use the same resources.
	New func(t *testing.T) Store

	// Wrap, if set, is called to run each test. For an in-process store, you can pass synctest.Test
	// to use virtual time.
	Wrap func(t *testing.T, test func(*testing.T))

	// Patience is the timeout for each test, after which the guard is considered hung. Default one minute.
	Patience time.Duration

	// Skip maps the names of guarantees that the guard does not provide (see [Promises]) to the
	// reason. The guard's documentation must state the same limits.
	Skip map[string]string
}

// A Store gives the suite access to the guard under test and to the data that it protects.
type Store struct {
	// Guard returns a guard for the store. As far as possible, each call should return an independent
	// instance, as a separate process would have.
	Guard func() fence.Guard

	// Append appends value to the resource's data. It is called from the write function of a guard's
	// Do, with that function's context.
	Append func(ctx context.Context, resource, value string) error

	// Read returns the values appended to resource, in order. It includes only writes that took effect.
	Read func(resource string) []string

	// Undo is true if the changes of a failed write are rolled back or never applied.
	Undo bool

	// Transient reports whether err is retryable, such as a database deadlock or serialization
	// failure. Leave it nil if the store has no such errors.
	Transient func(err error) bool
}

// Run tests the guard that h describes, with one subtest for each guarantee.
func Run(t *testing.T, h Harness) {
	for name := range h.Skip {
		if !slices.Contains(Promises(), name) {
			t.Errorf("the harness skips %q: there is no such guarantee", name)
		}
	}
	if h.Wrap == nil {
		h.Wrap = func(t *testing.T, test func(*testing.T)) { test(t) }
	}
	if h.Patience == 0 {
		h.Patience = time.Minute
	}
	for _, p := range promises() {
		t.Run(p.name, func(t *testing.T) {
			if why, ok := h.Skip[p.name]; ok {
				t.Skip(why)
			}
			h.Wrap(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeoutCause(t.Context(), h.Patience, errHangs)
				defer cancel()
				p.test(&stage{T: t, Store: h.New(t), ctx: ctx})
			})
		})
	}
}

// Promises returns the names of the subtests of [Run].
func Promises() []string {
	var names []string
	for _, p := range promises() {
		names = append(names, p.name)
	}
	return names
}

type promise struct {
	name string
	test func(*stage)
}

func promises() []promise {
	return []promise{
		{"AcceptsEqualAndGreater", acceptsEqualAndGreater},
		{"RefusesSmaller", refusesSmaller},
		{"SharesDoNotFenceEachOther", sharesDoNotFenceEachOther},
		{"SharesAndExclusivesFenceEachOther", sharesAndExclusivesFenceEachOther},
		{"OneLockEach", oneLockEach},
		{"ResourcesAreApart", resourcesAreApart},
		{"AnyName", anyName},
		{"ExactNumbers", exactNumbers},
		{"SeenByAll", seenByAll},
		{"SeenWithoutAWrite", seenWithoutAWrite},
		{"Validation", validation},
		{"FailedWrite", failedWrite},
		{"PanickingWrite", panickingWrite},
		{"EndedContext", endedContext},
		{"Nested", nested},
		{"OneStep", oneStep},
		{"FirstWrites", firstWrites},
		{"History", history},
		{"ReadAndWriteBack", readAndWriteBack},
	}
}

// A stage is the fixture of one test: the store under test, and a context with a timeout.
type stage struct {
	*testing.T
	Store
	ctx context.Context // expires after Harness.Patience
}

// errHangs is the cause of a stage's context when it times out.
var errHangs = errors.New("the guard hangs, although no other write is in progress")

// Context overrides [testing.T.Context], which has no timeout, with a context that expires after
// [Harness].Patience.
func (s *stage) Context() context.Context { return s.ctx }

// drawn is a counter that makes resource names unique, even among tests that share a store.
var drawn atomic.Int64

// resource returns a new, unique resource name.
func (s *stage) resource() string { return fmt.Sprintf("%s#%d", s.Name(), drawn.Add(1)) }

// exclusive and shared return tokens of the lock that most tests use.
func exclusive(number uint64) pawl.Token { return pawl.Token{Key: "lock", Number: number} }
func shared(number uint64) pawl.Token    { return pawl.Token{Key: "lock", Shared: true, Number: number} }

// do makes a guarded write with token, which appends the token's text to resource.
func (s *stage) do(ctx context.Context, g fence.Guard, resource string, token pawl.Token) error {
	return g.Do(ctx, resource, token, func(ctx context.Context) error { return s.Append(ctx, resource, token.String()) })
}

// accept fails the test unless each token is accepted, in turn.
func (s *stage) accept(g fence.Guard, resource string, tokens ...pawl.Token) {
	s.Helper()
	for _, t := range tokens {
		if err := s.do(s.Context(), g, resource, t); err != nil {
			s.Fatalf("Do with %s: got %v, want nil", t, err)
		}
	}
}

// refuse fails the test unless a write with token is rejected as stale, and the error names highest
// as the highest token seen.
func (s *stage) refuse(g fence.Guard, resource string, token, highest pawl.Token) {
	s.Helper()
	before := s.Read(resource)
	err := g.Do(s.Context(), resource, token, func(ctx context.Context) error {
		return s.Append(ctx, resource, token.String())
	})
	var stale *fence.StaleError
	if !errors.As(err, &stale) || !errors.Is(err, fence.ErrStale) {
		s.Fatalf("Do with %s after %s: got %v, want a StaleError", token, highest, err)
	}
	if want := (fence.StaleError{Resource: resource, Token: token, Highest: highest}); *stale != want {
		s.Errorf("got %+v, want %+v", *stale, want)
	}
	if after := s.Read(resource); !slices.Equal(before, after) {
		s.Errorf("the rejected write of %s was applied: got %q, want %q", token, after, before)
	}
}

// holds fails the test unless resource contains exactly the writes of these tokens, in order.
func (s *stage) holds(resource string, tokens ...pawl.Token) {
	s.Helper()
	var want []string
	for _, t := range tokens {
		want = append(want, t.String())
	}
	if got := s.Read(resource); !slices.Equal(got, want) {
		s.Errorf("%q holds %q, want %q", resource, got, want)
	}
}
