package record_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/record"
)

const year = 365 * 24 * time.Hour

// An errorOfClock returns the current offset of a clock from the true time. Each call of a function in
// wrongClocks creates a new clock.
type errorOfClock func() time.Duration

var wrongClocks = map[string]func(dice *rand.Rand, size time.Duration) errorOfClock{
	"wrong": func(dice *rand.Rand, size time.Duration) errorOfClock {
		by := either(dice, size)
		return func() time.Duration { return by }
	},
	"stepped": func(dice *rand.Rand, size time.Duration) errorOfClock {
		at, by := time.Now().Add(time.Duration(dice.Int64N(int64(time.Minute)))), either(dice, size)
		return func() time.Duration {
			if time.Now().Before(at) {
				return 0
			}
			return by
		}
	},
	"drifting": func(dice *rand.Rand, size time.Duration) errorOfClock {
		start, by := time.Now(), either(dice, size)
		return func() time.Duration { return time.Duration(float64(by) * time.Since(start).Minutes()) }
	},
	"another at each look": func(dice *rand.Rand, size time.Duration) errorOfClock {
		return func() time.Duration { return either(dice, size) }
	},
}

// either returns a random duration between -size and size.
func either(dice *rand.Rand, size time.Duration) time.Duration {
	return time.Duration(dice.Int64N(int64(2*size)+1)) - size
}

// rightClock returns a clock that is off by at most half a second, so two such clocks agree within a
// second.
func rightClock(dice *rand.Rand) errorOfClock {
	by := time.Duration(dice.IntN(3)-1) * time.Second / 2
	return func() time.Duration { return by }
}

func (e errorOfClock) now() time.Time { return time.Now().Add(e()).Round(0) }

func withWall(b driver.Backend, wall errorOfClock) driver.Backend {
	record.SetWall(b, wall.now)
	return b
}

func off(by time.Duration) errorOfClock { return func() time.Duration { return by } }

// A holder renews for a while, may release with a Keep, and dies. Rivals keep trying to acquire: one
// is a long-running process, and the other is a new process for each try.
func TestNoClaimEndsEarlyWhileOneKindOfClockIsRight(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	testserver.Needs(t, testserver.NoRaceDetector)
	for how, wrongClock := range wrongClocks {
		for _, whose := range []string{"servers", "clients"} {
			t.Run(whose+" "+how, func(t *testing.T) {
				for seed := range uint64(24) {
					synctest.Test(t, func(t *testing.T) {
						dice := rand.New(rand.NewPCG(seed, 0))
						size := []time.Duration{5 * time.Second, time.Hour, 20 * time.Hour, 10 * year}[seed%4]
						server, client := func() errorOfClock { return wrongClock(dice, size) }, func() errorOfClock { return rightClock(dice) }
						if whose == "clients" {
							server, client = client, server
						}
						playDeath(t, dice, server, client)
					})
				}
			})
		}
	}
}

func playDeath(t *testing.T, dice *rand.Rand, server, client func() errorOfClock) {
	const ttl, step = 10 * time.Second, 400 * time.Millisecond
	s, servers := newBucket(), []errorOfClock{server(), server(), server()}
	s.clock = func() time.Time { return servers[dice.IntN(len(servers))].now() }
	time.Sleep(time.Duration(dice.Int64N(int64(time.Second))))
	holder, watcher := withWall(s.connect(), client()), withWall(s.connect(), client())
	c := acquire(t, holder, mutex("k", ttl))
	holdersOf(t, watcher, "k")
	end, renewals, keeps := time.Now().Add(ttl), dice.IntN(8), dice.IntN(3) == 0
	for {
		time.Sleep(step - time.Duration(dice.Int64N(int64(step/2))))
		switch {
		case dice.IntN(12) > 0 && time.Until(end) > 2*step:
		case renewals > 0:
			renewals, end = renewals-1, time.Now().Add(ttl)
			if _, err := holder.Renew(t.Context(), c); err != nil {
				t.Fatalf("a renewal in time: %v", err)
			}
		case keeps:
			c.Keep, keeps, end = 2*ttl, false, time.Now().Add(2*ttl)
			if err := holder.Release(t.Context(), c); err != nil {
				t.Fatalf("a release in time: %v", err)
			}
		}
		for _, rival := range []driver.Backend{withWall(s.connect(), client()), watcher} {
			g, err := rival.Acquire(t.Context(), mutex("k", ttl))
			switch left := time.Until(end); {
			case err == nil && left > 0:
				t.Fatalf("a rival got the lock %v early", left)
			case err == nil && g.Token <= c.Grant.Token:
				t.Fatalf("the token %d came after %d", g.Token, c.Grant.Token)
			case err == nil:
				return
			case !errors.Is(err, driver.ErrHeld):
				t.Fatal(err)
			case rival == watcher && left < -50*time.Millisecond: // a Keep is longer by the drift that record allows for: 1 % of 5 s
				t.Fatalf("a rival that has watched is refused %v after the end", -left)
			}
		}
	}
}

// endsAfter acquires a lock with a TTL of one minute, and never renews it. At each time in tries, a
// new process tries to acquire the key. endsAfter returns the first time that succeeds, or 0.
func endsAfter(t *testing.T, writer, reader errorOfClock, server func(since time.Duration) time.Duration, tries ...time.Duration) (after time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		s, start := newBucket(), time.Now()
		s.clock = func() time.Time { return time.Now().Add(server(time.Since(start))) }
		acquire(t, withWall(s.connect(), writer), mutex("k", time.Minute))
		for _, at := range tries {
			time.Sleep(at - time.Since(start))
			if _, err := withWall(s.connect(), reader).Acquire(t.Context(), mutex("k", time.Minute)); err == nil {
				after = at
				return
			}
		}
	})
	return after
}

func TestANewProcessSeesAnExpiryAtTheExpectedTimeUnderClockSkew(t *testing.T) {
	const day = 24 * time.Hour
	right := func(time.Duration) time.Duration { return 0 }
	stepped := func(by time.Duration) func(time.Duration) time.Duration {
		return func(since time.Duration) time.Duration { return by * min(1, since) }
	}
	tries := []time.Duration{time.Second, time.Minute, time.Minute + 3*time.Second, time.Hour, time.Hour + 2*time.Minute, day, day + 2*time.Minute}
	for name, c := range map[string]struct {
		writer, reader time.Duration
		server         func(time.Duration) time.Duration
		want           time.Duration
	}{
		"all clocks are right":               {0, 0, right, time.Minute + 3*time.Second},
		"the writer is an hour ahead":        {time.Hour, 0, right, time.Hour + 2*time.Minute},
		"the writer is in a far year":        {70 * year, 0, right, day + 2*time.Minute},
		"the reader is in an early year":     {0, -30 * year, right, day + 2*time.Minute},
		"the reader is in a far year":        {0, 70 * year, right, time.Minute + 3*time.Second},
		"the server steps an hour back":      {0, 0, stepped(-time.Hour), time.Hour + 2*time.Minute},
		"the server steps a year forward":    {0, 0, stepped(year), time.Minute + 3*time.Second},
		"both kinds step forward, the limit": {0, time.Hour, stepped(time.Hour), time.Second},
	} {
		if got := endsAfter(t, off(c.writer), off(c.reader), c.server, tries...); got != c.want {
			t.Errorf("%s: got the lock after %v, want %v", name, got, c.want)
		}
	}
}

// The clocks disagree, so timestamps can't show that the dead share has expired. The other share's
// renewals also change the object every second.
func TestADeadShareEndsWhileOthersRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBucket()
		share := func() driver.Claim {
			c := mutex("k", 10*time.Second)
			c.Capacity = 2
			return c
		}
		acquire(t, withWall(s.connect(), off(time.Hour)), share())
		living := withWall(s.connect(), off(time.Minute))
		live := acquire(t, living, share())
		renew := func() {
			if _, err := living.Renew(t.Context(), live); err != nil {
				t.Fatal(err)
			}
		}
		rival, start := s.connect(), time.Now()
		for ; ; time.Sleep(time.Second) {
			renew()
			_, err := rival.Acquire(t.Context(), share())
			if got, want := err == nil, time.Since(start) >= 10*time.Second; got != want {
				t.Fatalf("after %v: %v", time.Since(start), err)
			}
			if err == nil {
				break
			}
		}
		renew()
	})
}

// A new process has not watched the claim, so it has to assume that the whole TTL is left. It must
// write the renewal anyway.
func TestTheRenewalOfANewProcessIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBucket()
		c := acquire(t, s.connect(), mutex("k", 2*time.Second))
		watcher := s.connect()
		for i := range 4 {
			if _, err := watcher.Acquire(t.Context(), mutex("k", time.Second)); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("after %d s: got %v, want ErrHeld", i, err)
			}
			time.Sleep(time.Second)
			if _, err := s.connect().Renew(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestTokensRiseAfterADeletionWhateverTheClientsClocksSay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBucket()
		var last uint64
		for _, by := range []time.Duration{70 * year, 0, time.Hour, -30 * year, 0} {
			c := acquire(t, withWall(s.connect(), off(by)), mutex("k", time.Second))
			if c.Grant.Token <= last {
				t.Errorf("a client that is %v off got the token %d after %d", by, c.Grant.Token, last)
			}
			last = c.Grant.Token
			time.Sleep(2 * time.Second)
			clear(s.objects)
		}
	})
}

// If each write refreshed the timestamps of all claims, a new process could never tell their age on a
// busy key.
func TestAWriteChangesOnlyTheStampOfItsClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBucket()
		acquire(t, s.connect(), mutex("k", 10*time.Second))
		waiter := mutex("k", time.Minute)
		waiter.Queue = true
		for range 13 {
			if _, err := s.connect().Acquire(t.Context(), waiter); err == nil {
				return
			}
			time.Sleep(time.Second)
		}
		t.Error("the claim has not ended 2 s after its TTL")
	})
}

func TestASlowReadMakesNoTokenFromTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, w := newBucket(), new(backendtest.Delay)
		b := s.through(wiredObjects{s, w})
		w.Stall(4 * time.Second)
		if err := b.Release(t.Context(), acquire(t, b, mutex("k", time.Minute))); err != nil {
			t.Fatal(err)
		}
		last := acquire(t, b, mutex("k", time.Minute)).Grant.Token
		time.Sleep(time.Millisecond)
		clear(s.objects)
		if next := acquire(t, s.connect(), mutex("k", time.Minute)).Grant.Token; next <= last {
			t.Errorf("the token %d came after %d", next, last)
		}
	})
}
