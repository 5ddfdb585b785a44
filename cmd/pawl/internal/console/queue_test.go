package console

import (
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestAStalledReaderDelaysEachMessageBrieflyAndLosesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, began := NewQueue(time.Second), time.Now()
		var got []int
		for i := range 3 {
			q.Print(func() {
				time.Sleep(time.Minute)
				got = append(got, i)
			})
		}
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("got %v for three messages, want 3s", took)
		}

		<-q.Flushed()
		if want := []int{0, 1, 2}; !slices.Equal(got, want) {
			t.Errorf("got the messages %v, want %v", got, want)
		}
	})
}

func TestAMessageIsPrintedBeforePrintReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, printed := NewQueue(time.Second), 0
		for want := 1; want <= 2; want++ {
			q.Print(func() {
				time.Sleep(time.Millisecond)
				printed++
			})
			if printed != want {
				t.Errorf("got %d messages, want %d", printed, want)
			}
		}
	})
}
