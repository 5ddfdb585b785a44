package goredis_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/redis"
)

func TestSettingsThatWork(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	t.Parallel()
	for name, o := range map[string]testserver.RedisOptions{
		"Redis6.2":          {Version: "6.2"},
		"Redis8":            {Version: "8"},
		"EvictionWithRoom":  {Args: strings.Fields("--maxmemory 1gb --maxmemory-policy volatile-lru")},
		"LazyAndAppendOnly": {Args: strings.Fields("--hz 1 --lazyfree-lazy-expire yes --lazyfree-lazy-user-del yes --appendonly yes")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testserver.StartRedis(t, o)
			t.Run("shared", func(t *testing.T) {
				storetest.Run(t, func() driver.Backend { return newClient(t, s.Addr).Backend })
			})
			drivertest.Run(t, drivertest.Harness{New: func(t *testing.T) drivertest.Store {
				return drivertest.Store{Connect: func() driver.Backend { return newClient(t, s.Addr).Backend }}
			}})
		})
	}
}

func TestSettingsThatRemoveACommand(t *testing.T) {
	for command, want := range map[string]string{"WAIT": "no WAIT", "EVALSHA": "rename-command"} {
		s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--rename-command", command, "other"}})
		b := nodesWith(t, []string{s.Addr}, &redis.Options{Durability: redis.Durability{Replicas: 1}})[0].Backend
		_, err := b.Acquire(t.Context(), newClient(t, s.Addr).mutex("k"))
		if !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("without %s: got %v, want ErrUnsupported and %q", command, err, want)
		}
	}
}

func TestAnEvictedLockIsNotGrantedAgain(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--maxmemory-policy", "volatile-lru"}})
	c := newClient(t, s.Addr)
	c.meet(t)
	c.must(t, c.mutex("k"))
	s.Do("CONFIG", "SET", "maxmemory", "1")
	await(t, "the lock is evicted", func() bool { return s.Do("DBSIZE") == int64(0) })
	s.Do("CONFIG", "SET", "maxmemory", "1gb")
	if _, err := c.Acquire(t.Context(), c.mutex("k")); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "maxmemory-policy") {
		t.Errorf("got %v, want ErrUnsupported and the setting", err)
	}
}

func TestAFullRedis6RenewsAndReleases(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Version: "6.2"})
	c := newClient(t, s.Addr)
	share := c.mutex("shared")
	share.Capacity = 3
	held := []driver.Claim{c.must(t, share), c.must(t, c.mutex("k"))}
	s.Do("CONFIG", "SET", "maxmemory", "1")
	if _, err := c.Acquire(t.Context(), c.mutex("new")); !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire: got %v, want ErrRefused", err)
	}
	for _, claim := range held {
		if _, err := c.Renew(t.Context(), claim); err != nil {
			t.Errorf("Renew of %s: %v", claim.Key, err)
		}
		c.release(t, claim)
	}
}
