package streak_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/streak"
)

const ms = time.Millisecond

func TestAGrantReservesATokenForEachWaiter(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		limit, waiters, want int
	}{
		{"a few waiters", 0, 1, 16},
		{"a crowd", 0, 40, 41},
		{"a large crowd", 0, 1000, 64},
		{"a low limit", 4, 40, 4},
		{"a high limit", 500, 1, 500},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := streak.Block(tt.limit, tt.waiters); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}

// Each grant is requested at 0, and has the tokens 1 to 64.
func TestWhoGetsAHandOver(t *testing.T) {
	const owed, later = -ms, time.Hour
	for _, tt := range []struct {
		name      string
		roundTrip time.Duration
		limit     int
		release   streak.Release
		want      streak.Verdict
	}{
		{"a later call, within 10 ms of a fast grant", ms, 0, streak.Release{Token: 1, NextBegan: later, Now: 11 * ms}, streak.HandOver},
		{"a later call, after 10 ms", ms, 0, streak.Release{Token: 1, NextBegan: later, Now: 12 * ms}, streak.End},
		{"a later call, within eight round trips", 10 * ms, 0, streak.Release{Token: 63, NextBegan: later, Now: 90 * ms}, streak.HandOver},
		{"a later call, after eight round trips", 10 * ms, 0, streak.Release{Token: 1, NextBegan: later, Now: 91 * ms}, streak.End},
		{"a later call, a second after a slow grant", 500 * ms, 0, streak.Release{Token: 1, NextBegan: later, Now: 1501 * ms}, streak.End},
		{"a later call, after a renewal", ms, 0, streak.Release{Token: 1, NextBegan: later, Confirmed: 49 * ms, Now: 50 * ms}, streak.End},
		{"an owed call, after a renewal", ms, 0, streak.Release{Token: 1, NextBegan: owed, Confirmed: 49 * ms, Now: 50 * ms}, streak.HandOver},
		{"an owed call, without a recent response", ms, 0, streak.Release{Token: 15, NextBegan: owed, Now: 50 * ms}, streak.RenewFirst},
		{"an owed call, after 16 leases", ms, 0, streak.Release{Token: 16, NextBegan: owed, Now: 50 * ms}, streak.End},
		{"an owed call, within the user's limit", ms, 64, streak.Release{Token: 16, NextBegan: owed, Now: 50 * ms}, streak.RenewFirst},
		{"an owed call, if a renewal would come too late", 30 * ms, 0, streak.Release{Token: 9, Held: 70 * ms, NextBegan: owed, Now: 700 * ms}, streak.End},
		{"a long hold", 50 * ms, 0, streak.Release{Token: 1, Held: 100 * ms, NextBegan: owed, Now: 150 * ms}, streak.End},
		{"the last token", ms, 0, streak.Release{Token: 64, NextBegan: owed, Now: 2 * ms}, streak.End},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := streak.New(streak.Grant{Token: 1, Block: 64, Limit: tt.limit, Received: tt.roundTrip, OwedIfBy: tt.roundTrip})
			if got := s.Decide(tt.release); got != tt.want {
				t.Errorf("got the verdict %d, want %d", got, tt.want)
			}
		})
	}
}

func TestAGrantWithoutABlockServesOneLease(t *testing.T) {
	if got := streak.New(streak.Grant{Token: 7}).Decide(streak.Release{Token: 7}); got != streak.End {
		t.Errorf("got the verdict %d, want End", got)
	}
}
