package goredis_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

func TestAQuarantineOnAClusterNeedsAHashTag(t *testing.T) {
	addr := "127.0.0.1:" + testserver.FreePort(t)
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{addr}})
	defer rdb.Close()
	_, ofOptions := redis.New(adapter.NewNode(rdb), &redis.Options{Quarantine: &redis.Quarantine{MaxTTL: time.Minute, OnCluster: true}})
	_, ofURL := storeurl.Parse("redis+cluster://"+addr+"?quarantine=60s", adapter.Opener())
	for _, err := range []error{ofOptions, ofURL} {
		if err == nil || !strings.Contains(err.Error(), "lock:{app}:") || !strings.Contains(err.Error(), "moves the locks") {
			t.Errorf("got %v, want a prefix with a tag, and that it moves the locks", err)
		}
	}
	for _, prefix := range []string{"lock:{}:", "lock:{a", "}{a}"} {
		if _, err := storeurl.Open("redis+cluster://"+addr+"?quarantine=60s&prefix="+prefix, adapter.Opener()); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("prefix %s: got %v, want ErrInvalid", prefix, err)
		}
	}
}

// Programs that set a Quarantine without OnCluster must never wait, even if their prefix has a tag.
func TestOnlyOnClusterEnforcesAQuarantineOnACluster(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs(), ReadTimeout: patience})
	defer rdb.Close()
	node, ids := adapter.NewNode(rdb), driver.NewIdentity("test")
	expect := func(o *redis.Options, want error, advice string, findings ...string) {
		t.Helper()
		b, err := redis.New(node, o)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		claim := driver.Claim{Key: testserver.Unique(), ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
		if _, err := b.Acquire(t.Context(), claim); !errors.Is(err, want) {
			t.Errorf("Acquire: got %v, want %v", err, want)
		}
		got, all := checked(t, rdb, o)
		lacksAdvice := func(f redis.Finding) bool { return !strings.Contains(f.Do, advice) }
		if !slices.Equal(got, findings) || slices.ContainsFunc(all, lacksAdvice) {
			t.Errorf("Check: got %+v, want %q with the advice %q", all, findings, advice)
		}
	}
	tagged := func(q *redis.Quarantine) *redis.Options { return &redis.Options{Prefix: "lock:{a}:", Quarantine: q} }
	ignored, enforced := &redis.Quarantine{MaxTTL: time.Hour}, &redis.Quarantine{MaxTTL: time.Hour, OnCluster: true}

	expect(&redis.Options{Quarantine: ignored}, nil, "hash tag", "note quarantine")
	expect(tagged(ignored), nil, "OnCluster", "note quarantine")
	expect(tagged(enforced), driver.ErrRefused, "Bootstrap", "risk quarantine")

	// These clients bypass the quarantine that has now begun.
	expect(tagged(ignored), nil, "OnCluster", "risk quarantine")
	expect(tagged(nil), nil, "OnCluster", "risk quarantine", "risk restart")

	if err := redis.Bootstrap(t.Context(), node, tagged(ignored)); !errors.Is(err, driver.ErrUnsupported) {
		t.Errorf("Bootstrap without OnCluster: got %v, want ErrUnsupported", err)
	}
	if err := redis.Bootstrap(t.Context(), node, tagged(enforced)); err != nil {
		t.Fatal(err)
	}
	expect(tagged(enforced), nil, "")
	expect(tagged(&redis.Quarantine{MaxTTL: time.Minute, OnCluster: true}), driver.ErrInvalid, "the same Quarantine", "fault quarantine")
}
