package serve

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestTheStoreIsCheckedAtMostOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 20 * time.Millisecond
		b := &backendtest.Faulty{Backend: memory.New(nil), After: func(context.Context, backendtest.Op) error {
			time.Sleep(roundTrip)
			return nil
		}}
		client, _ := pawl.New(b, nil)
		defer client.Close()
		h := &health{backend: b, client: client, log: slog.New(slog.DiscardHandler), closed: t.Context()}

		if !h.storeAnswers() || h.roundTrip() != roundTrip {
			t.Errorf("got ready=%t and a round trip of %v, want true and %v", h.wasReady(), h.roundTrip(), roundTrip)
		}
		b.Fail(io.ErrNoProgress)
		if !h.storeAnswers() {
			t.Error("got a second check within a second, want the result of the first")
		}
		time.Sleep(time.Second)
		if h.storeAnswers() || h.wasReady() {
			t.Error("got ready, want the outage")
		}
	})
}
