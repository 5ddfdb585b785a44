package record_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

func TestAStaleCachedRecordNeitherGrantsNorRejects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		a, b := record.New(s, traits), record.New(s, traits)
		cycles(t, a, 1)
		held := acquire(t, b, mutex("k", time.Minute))
		if _, err := a.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("a key that was free: got %v, want ErrHeld", err)
		}
		if err := b.Release(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		acquire(t, a, mutex("k", time.Minute))
	})
}

func TestALateGrantIsNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		w := &wire{Store: s}
		b := record.New(w, traits)
		cycles(t, b, 1)
		w.stall(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.Acquire(ctx, mutex("k", time.Minute)); !unknown(err) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
		time.Sleep(2 * time.Second)
		acquire(t, record.New(s, traits), mutex("k", time.Minute))
	})
}

// After a load that took two seconds, the client's estimate of the store's clock may be off by two
// seconds.
func TestAClaimEndsOnlyByTheClockOfTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		w := &wire{Store: s}
		acquire(t, record.New(s, traits), mutex("k", 3*time.Second))
		w.stall(2 * time.Second)
		b := record.New(w, traits)
		for range 2 {
			if _, err := b.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("a second before the end of the claim: got %v, want ErrHeld", err)
			}
		}
	})
}

// A lastWrite is a server that remembers the last write it received.
type lastWrite struct {
	*server
	record.Write
}

func (l *lastWrite) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	l.Write = w
	return l.server.Swap(ctx, key, old, w)
}

func TestARecordOutlastsItsClaimsAndTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const month = 30 * 24 * time.Hour
		s := &lastWrite{server: newServer()}
		held := acquire(t, record.New(s, traits), mutex("k", month))
		if left := time.Until(s.Until); left < month {
			t.Errorf("a claim for a month: the record may go after %v", left)
		}
		s.setClock(-month)
		if err := record.New(s, traits).Release(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		if token := time.UnixMicro(int64(held.Grant.Token)); s.Until.Before(token) {
			t.Errorf("the record may go %v before the clock reaches its last token", token.Sub(s.Until))
		}
	})
}
