package storetest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Shorten renews the claims with which the client label holds key, with the given ttl, so that they
// expire soon. An empty label matches all clients.
//
// A test lets a process acquire with a long TTL, kills or stops it, and then calls Shorten. That way a
// pause can't expire the claim too early, and the test need not wait for the long TTL.
func Shorten(t testing.TB, b driver.Backend, key, label string, ttl time.Duration) {
	t.Helper()
	state, err := b.Inspect(patient(t), key, driver.Query{Limit: driver.Unlimited, AllowStale: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range state.Holders {
		if !h.Held || label != "" && !strings.HasPrefix(h.ID, label+"/") {
			continue
		}
		h.TTL = ttl
		if _, err := b.Renew(patient(t), h.Claim); err != nil && !errors.Is(err, driver.ErrLost) {
			t.Fatal(err)
		}
	}
}
