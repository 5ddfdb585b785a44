package redis_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestOnlyAWaiterThatIsOvertakenInSilenceSubscribesAgain(t *testing.T) {
	for name, test := range map[string]struct {
		moves    int    // by how many places, between two attempts
		grants   uint64 // between two attempts
		messages bool   // other waiters get notifications
		want     int    // new connections in a minute
	}{
		"a long hold":               {0, 0, false, 0},
		"a queue that moves":        {-1, 1, false, 0},
		"a subscription that works": {1, 1, true, 0},
		"the same place again":      {0, 1, false, 6},
		"a place further back":      {1, 1, false, 6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStage(t, 0)
				c := waiter(s.ids)
				_, sub := s.listening(t, c)
				place, last := 100, uint64(7)
				for began := time.Now(); time.Since(began) < time.Minute && len(s.subs) < cap(s.subs)-1; {
					if test.messages {
						sub.say("go", s.ids.Next())
						synctest.Wait()
					}
					place, last = place+test.moves, last+test.grants
					h := s.acquire(t, c)
					h.Place, h.Last = place, last
					s.wait(t, c, h)
				}
				if got := len(s.subs); got != test.want {
					t.Errorf("got %d new connections, want %d", got, test.want)
				}
			})
		})
	}
}
