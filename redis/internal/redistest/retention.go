package redistest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/storeurl"
)

// Cycle acquires, renews and releases c, and returns its grant.
func Cycle(t *testing.T, b driver.Backend, c driver.Claim) driver.Grant {
	t.Helper()
	var err error
	if c.Grant, err = b.Acquire(patient(t), c); err != nil {
		t.Fatalf("Acquire of %q: %v", c.Key, err)
	}
	if _, err := b.Renew(patient(t), c); err != nil {
		t.Fatalf("Renew of %q: %v", c.Key, err)
	}
	if err := b.Release(patient(t), c); err != nil {
		t.Fatalf("Release of %q: %v", c.Key, err)
	}
	return c.Grant
}

// Retention checks which released keys keep their last token for a day, for each option and under
// restrictive ACLs.
func Retention(t *testing.T, o storeurl.Opener) {
	const keys = 110
	s := start(t, "", "")
	for name, row := range map[string]struct {
		query, acl string
		day        int // how many of the first keys keep their token for a day
	}{
		"default":            {"", "~*", 100},
		"day":                {"&retention=day", "~*", keys},
		"short":              {"&retention=short", "~*", 0},
		"ACL for the prefix": {"&retention=short", "~lock:* ~pawl.*:{lock:*", 0},
		"no receipts":        {"&retention=short", "~lock:* ~pawl.[^d]*", 0},
		"no counters":        {"&retention=short", "~lock:k* ~pawl.*:{lock:k* ~pawl.master:* ~pawl.roll:*", keys},
		"neither":            {"&retention=short", "~lock:k* ~pawl.[^d]*:{lock:k* ~pawl.master:* ~pawl.roll:*", keys},
	} {
		t.Run(name, func(t *testing.T) {
			var rule []any
			for word := range strings.FieldsSeq("ACL SETUSER u on >p allchannels +@all resetkeys " + row.acl) {
				rule = append(rule, word)
			}
			s.Do(rule...)
			s.Do("FLUSHALL")
			b := open(t, o, "redis://u:p@"+s.Addr+"?dial_timeout=1m"+row.query)
			for i := range keys + 3 { // the last three iterations reuse the first keys
				c := mutex(fmt.Sprint("k", i%keys))
				c.Capacity = 1 + i%2
				Cycle(t, b, c)
				left := time.Duration(s.Do("PTTL", "pawl.fence:{lock:"+c.Key+"}").(int64)) * time.Millisecond
				if day := i%keys < row.day; day && left < 23*time.Hour || !day && left > 10*time.Second {
					t.Fatalf("the fence of %s: got a life of %v, want the day: %v", c.Key, left, day)
				}
			}
		})
	}
}

// AllowedEviction checks that a client with allow_eviction can still lock after an eviction, while
// quorum attempts and other clients are rejected.
func AllowedEviction(t *testing.T, o storeurl.Opener) {
	s := start(t, "", "--maxmemory-policy volatile-lru")
	url := "redis://" + s.Addr + "?dial_timeout=1m"
	b, strict, held := open(t, o, url+"&allow_eviction=true"), open(t, o, url+"&retention=short"), mutex("k")
	Cycle(t, strict, mutex("k"))
	var err error
	if held.Grant, err = b.Acquire(patient(t), held); err != nil {
		t.Fatal(err)
	}
	s.Do("CONFIG", "SET", "maxmemory", "1")
	polltest.Until(t, "the lock is evicted", func() bool { return s.Do("DBSIZE") == int64(0) })
	s.Do("CONFIG", "SET", "maxmemory", "1gb")
	if _, err := b.Renew(patient(t), held); !errors.Is(err, driver.ErrLost) {
		t.Errorf("Renew of the evicted lock: got %v, want ErrLost", err)
	}
	for _, capacity := range []int{1, 2} {
		c := mutex("k")
		c.Capacity = capacity
		if g := Cycle(t, b, c); g.Token <= held.Grant.Token {
			t.Errorf("the next token: got %d, want more than %d", g.Token, held.Grant.Token)
		}
	}
	vote := mutex("k")
	vote.ID += "~1"
	if _, err := b.Acquire(patient(t), vote); !errors.Is(err, driver.ErrUnsupported) || strings.Contains(err.Error(), "allow_eviction") {
		t.Errorf("the attempt of a quorum: got %v, want ErrUnsupported that offers no allow_eviction", err)
	}
	storetest.Refused(t, strict, driver.ErrUnsupported, "allow_eviction=true")
	s.Do("CONFIG", "RESETSTAT")
	Cycle(t, strict, mutex("k"))
}
