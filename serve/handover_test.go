package serve_test

import (
	"context"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
)

// A blockless backend can't reserve several tokens, like etcd.
type blockless struct{ driver.Backend }

func (b blockless) Traits() driver.Traits {
	traits := b.Backend.Traits()
	traits.Blocks = false
	return traits
}

// A renaming backend forbids hand-overs in each grant, like a Redis client whose hook renames keys.
type renaming struct{ driver.Backend }

func (b renaming) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	grant, err := b.Backend.Acquire(ctx, c)
	grant.NoHandover = true
	return grant, err
}

func TestOnlyAnExclusiveLockThatAsksGetsABlock(t *testing.T) {
	for _, test := range []struct {
		name    string
		backend driver.Backend
		header  string
		body    object
		block   any
	}{
		{"mutex", memory.New(nil), "true", object{"key": "k"}, 16.0},
		{"no header", memory.New(nil), "", object{"key": "k"}, nil},
		{"reader", memory.New(nil), "true", object{"key": "k", "shared": true}, nil},
		{"semaphore", memory.New(nil), "true", object{"key": "k", "slots": 2}, nil},
		{"once", memory.New(nil), "true", object{"key": "k", "every_ms": 60_000}, nil},
		{"store without blocks", blockless{memory.New(nil)}, "true", object{"key": "k"}, nil},
		{"grant forbids hand-overs", renaming{memory.New(nil)}, "true", object{"key": "k"}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := newHandler(t, test.backend, nil)
			status, got := do(t, h, withHeader(request("POST", "/v1/acquire", test.body), "Pawl-Hand-Over", test.header))
			if status != 200 || got["block"] != test.block {
				t.Errorf("got %d %v, want 200 and the block %v", status, got, test.block)
			}
		})
	}
}

func TestTheNextHolderGetsATokenAfterTheBlock(t *testing.T) {
	h := newHandler(t, memory.New(nil), nil)
	_, first := do(t, h, withHeader(request("POST", "/v1/acquire", object{"key": "k"}), "Pawl-Hand-Over", "true"))
	want(t, 200, h, "POST", "/v1/release", object{"handle": first["handle"]})

	next := want(t, 200, h, "POST", "/v1/acquire", object{"key": "k"})
	if next["token"].(float64) < first["token"].(float64)+first["block"].(float64) {
		t.Errorf("got the token %v, which is in the block of %v", next["token"], first)
	}
}
