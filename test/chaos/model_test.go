package chaos_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pawlock/pawl/internal/history"
)

type opKind int

// The operations of the model. Each grant has one opAcquire and one opFree. Acquires that were
// rejected or have an unknown outcome are left out, because they can't violate the model.
const (
	opAcquire opKind = iota
	opFree           // the grant stopped being valid: its release was sent, or it expired
	opWrite
)

// An op is what a client did with a token.
type op struct {
	kind      opKind
	token     uint64
	accepted  bool // for opWrite: whether the guard accepted it
	call, ret time.Duration
}

// forever is the return time of an operation that may take effect at any time after its call.
const forever = time.Duration(math.MaxInt64)

// lockState is the model's state of a lock and of the resource that it guards.
type lockState struct{ holder, last, top uint64 }

// lockModel returns the specification of a lock with fencing tokens, and of a register that checks
// them. If exclusive is false, it specifies only the tokens, not mutual exclusion.
func lockModel(exclusive bool) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return lockState{} },
		Step: func(state, input, _ any) (bool, any) {
			s, o := state.(lockState), input.(op)
			switch o.kind {
			case opAcquire:
				if exclusive && s.holder != 0 || o.token <= s.last {
					return false, s
				}
				return true, lockState{o.token, o.token, s.top}
			case opFree:
				if exclusive && s.holder != o.token {
					return false, s
				}
				return true, lockState{0, s.last, s.top}
			}
			if !o.accepted {
				return o.token < s.top, s
			}
			return s.top <= o.token && o.token <= s.last, lockState{s.holder, s.last, o.token}
		},
		DescribeOperation: func(input, _ any) string {
			o := input.(op)
			return [...]string{"acquire", "free", "write"}[o.kind] + fmt.Sprintf(" %d %v", o.token, o.accepted)
		},
	}
}

// stepsPerOp limits the checker's search in proportion to the history's size, so that the verdict does
// not depend on the machine's speed. The search grows with the number of overlapping operations.
const stepsPerOp = 10_000

// linearizable checks the operations on one key against the model. If exclusive is false, opFree
// operations are irrelevant, and are left out. The result is porcupine.Unknown if the search needs
// more than stepsPerOp steps per operation.
func linearizable(ops []op, exclusive bool) porcupine.CheckResult {
	var history []porcupine.Operation
	for i, o := range ops {
		if o.kind == opFree && !exclusive {
			continue
		}
		history = append(history, porcupine.Operation{ClientId: i, Input: o, Call: int64(o.call), Return: int64(o.ret)})
	}
	model, left := lockModel(exclusive), stepsPerOp*len(history)
	step := model.Step
	model.Step = func(state, input, output any) (bool, any) {
		if left--; left < 0 {
			return false, state // makes the search give up
		}
		return step(state, input, output)
	}
	switch ok := porcupine.CheckOperations(model, history); {
	case ok:
		return porcupine.Ok
	case left < 0:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

// A history that the model can't decide fails the test, but is not reported as a violation.
func TestAnUndecidedHistoryIsNoViolationAndNoSuccess(t *testing.T) {
	ops := []op{{opAcquire, 1, false, 0, 1}}
	for range 30 { // the search tries each subset of these writes before it rejects the last write
		ops = append(ops, op{opWrite, 1, true, 2, 3})
	}
	ops = append(ops, op{opWrite, 1, false, 4, 5})
	wrong, _ := recorded(ops).check(true)
	if slices.ContainsFunc(wrong, isOfModel) || !strings.Contains(fmt.Sprint(wrong), undecided) {
		t.Errorf("got %q, want %q and no verdict of the model", wrong, undecided)
	}
}

// The first caller is paused just before Acquire returns. Its lease expires, and the second caller
// holds the lock during the pause.
func TestALeaseThatEndsBeforeItsCallerSeesItIsNoViolation(t *testing.T) {
	for firstEnds, violated := range map[time.Duration]bool{10: false, 40: true} {
		r := newRecorder()
		at := r.began.Add
		r.granted("k", "second", 2, at(20), at(21))(at(30))
		r.granted("k", "third", 3, at(31), at(32))(at(45))
		r.granted("k", "first", 1, at(0), at(50))(at(firstEnds))
		if wrong, _ := r.check(true); slices.ContainsFunc(wrong, isOfModel) != violated {
			t.Errorf("the first lease ends at %v: got %q, want a violation: %v", firstEnds, wrong, violated)
		}
	}
}

// Both the model and the direct invariants find each planted violation.
func TestBothJudgesFindPlantedViolations(t *testing.T) {
	hold := func(token uint64, from, to time.Duration) []op {
		return []op{{opAcquire, token, false, from, from + 1}, {opFree, token, false, to, forever}}
	}
	write := func(token uint64, at time.Duration, accepted bool) op {
		return op{opWrite, token, accepted, at, at + 1}
	}
	join := func(parts ...[]op) (all []op) {
		for _, p := range parts {
			all = append(all, p...)
		}
		return all
	}
	// Put a long valid history before each case, so that a violation is not found merely because it is
	// the whole history.
	var before []op
	for i := range 200 {
		at := time.Duration(i) * 10
		before = append(before, join(hold(uint64(i+1), at, at+5), []op{write(uint64(i+1), at+2, true)})...)
	}
	const at = 10_000
	for _, test := range []struct {
		name             string
		ops              []op
		exclusive, plain bool // whether the history is valid with and without mutual exclusion
	}{
		{"sound", join(hold(1000, at, at+10), []op{write(1000, at+5, true)}, hold(1001, at+20, at+30), []op{write(1000, at+40, true), write(1001, at+50, true), write(1000, at+60, false)}), true, true},
		{"two holders", join(hold(1000, at, at+10), hold(1001, at+5, at+15)), false, true},
		{"a token twice", join(hold(1000, at, at+10), hold(1000, at+20, at+30)), false, false},
		{"a token that is smaller", join(hold(1001, at, at+10), hold(1000, at+20, at+30)), false, false},
		{"a token from before all others", hold(7, at, at+10), false, false},
		{"an old token accepted", join(hold(1000, at, at+10), hold(1001, at+20, at+40), []op{write(1001, at+25, true), write(1000, at+30, true)}), false, false},
		{"the rightful holder rejected", join(hold(1000, at, at+10), []op{write(1000, at+5, false)}), false, false},
		{"a token that nobody was granted", join(hold(1000, at, at+10), []op{write(1005, at+5, true)}), false, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			for _, exclusive := range []bool{true, false} {
				sound := exclusive && test.exclusive || !exclusive && test.plain
				wrong, _ := recorded(join(before, test.ops)).check(exclusive)
				model := slices.ContainsFunc(wrong, isOfModel)
				direct := slices.ContainsFunc(wrong, func(w string) bool { return !isOfModel(w) })
				if model == sound || direct == sound {
					t.Errorf("exclusive=%v: got %q, want that both find it sound: %v", exclusive, wrong, sound)
				}
			}
		})
	}
}

// recorded returns a recorder that contains ops. In ops, each opFree must follow its opAcquire before
// the next one.
func recorded(ops []op) *recorder {
	rec := newRecorder()
	at := func(d time.Duration) time.Time { return rec.began.Add(d) }
	var ended func(time.Time)
	for i, o := range ops {
		switch o.kind {
		case opAcquire:
			ended = rec.granted("k", fmt.Sprint("claim", i), o.token, at(o.call), at(o.ret))
		case opFree:
			ended(at(o.call))
		default:
			rec.history.Wrote(history.Write{Key: "k", Token: o.token, Accepted: o.accepted})
			rec.ops["k"] = append(rec.ops["k"], o)
		}
	}
	return rec
}
