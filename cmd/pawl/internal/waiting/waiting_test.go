package waiting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/fault"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/storeurl"
)

// giveUp waits for a lock that does not come. It returns the notes, each after its time.
func giveUp(t *testing.T, b driver.Backend, wait time.Duration) (notes []string, took time.Duration, why *Error) {
	t.Helper()
	began := time.Now()
	_, _, err := Acquire(b, &storeurl.URL{Scheme: "mem"}, Request{Keys: []string{"k"}, Wait: wait, Suggest: plain.LockCommand, Note: func(format string, args ...any) {
		notes = append(notes, time.Since(began).String()+" "+fmt.Sprintf(format, args...))
	}}, nil)
	if !errors.As(err, &why) {
		t.Fatalf("got %v, want an *Error", err)
	}
	return notes, time.Since(began), why
}

func TestALongWaitIsWaitedAndToldEverMoreRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memory.New(nil)
		if _, err := b.Acquire(t.Context(), driver.Claim{Key: "k", ID: "a", Label: "ann", Weight: 1, Capacity: 1, TTL: 3 * time.Hour}); err != nil {
			t.Fatal(err)
		}
		notes, took, why := giveUp(t, b, 2*time.Hour)
		if took != 2*time.Hour || !errors.Is(why.Kind, pawl.ErrHeld) || !strings.HasSuffix(why.Text, "was 1st in the queue") {
			t.Errorf("got %q after %v, want busy after 2h", why, took)
		}
		if len(notes) != 10 || !strings.HasPrefix(notes[0], `400ms waiting for "k", held by ann`) || !strings.HasPrefix(notes[9], "1h4m0s still waiting") {
			t.Errorf("got %q, want one after 400ms, one after 15s, and one each time that has doubled", notes)
		}
	})
}

type down struct{ driver.Backend }

func (down) Acquire(context.Context, driver.Claim) (driver.Grant, error) {
	return driver.Grant{}, io.EOF
}

func TestAStoreThatNeverAnswersEndsTheWaiting(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{time.Second: time.Second, Forever: fault.Patience} {
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(time.Minute) // the client goes on closing until the process ends
			notes, took, why := giveUp(t, down{memory.New(nil)}, wait)
			// To withdraw the claim takes a moment more.
			if took > want+lookTimeout/2 || !strings.HasSuffix(why.Text, " in "+want.String()+")") || !fault.Outage(why.Kind) || !slices.Equal(notes, []string{"400ms cannot reach mem://: EOF; still trying"}) {
				t.Errorf("got %q and %q after %v, want one note and an outage after %v", notes, why, took, want)
			}
		})
	}
}
