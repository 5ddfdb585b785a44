package serve_test

import (
	"context"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// A forgetful backend records whether a release would let Redis forget the claim's ID within seconds.
type forgetful struct {
	driver.Backend
	soon bool
}

func (b *forgetful) Release(ctx context.Context, c driver.Claim) error {
	b.soon = c.SingleUse || handle.SingleUse(c.ID)
	return b.Backend.Release(ctx, c)
}

func TestAReleaseTellsTheStoreWhetherItsIDIsSingleUse(t *testing.T) {
	const id = "7b1f4c1e-52a5-4f0e-9a55-0c8d2f6e3b19"
	for _, test := range []struct {
		id, header string
		soon       bool
	}{{"", "", true}, {id, "", false}, {id, "true", true}} {
		b := &forgetful{Backend: memory.New(nil)}
		h := newHandler(t, b, new(serve.Options))
		got := want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "id": test.id})
		status, _ := do(t, h, withHeader(request("POST", "/v1/release", object{"handle": got["handle"]}), "Pawl-Single-Use", test.header))
		if status != 200 || b.soon != test.soon {
			t.Errorf("%+v: got %d and soon: %v", test, status, b.soon)
		}
	}
}
