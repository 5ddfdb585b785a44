package goredis_test

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// Without ContextTimeoutEnabled, go-redis applies a separate timeout to each step of a request. Here
// the dial takes most of the caller's time, and then the server does not respond.
func TestSlowStepsDoNotAddUpBeyondTheDeadline(t *testing.T) {
	dial := func(context.Context, string, string) (net.Conn, error) {
		time.Sleep(900 * time.Millisecond)
		client, server := net.Pipe()
		go io.Copy(io.Discard, server)
		return client, nil
	}
	for name, connect := range map[string]func() goredis.UniversalClient{
		"one server": func() goredis.UniversalClient {
			return goredis.NewClient(&goredis.Options{Addr: "127.0.0.1:1", Dialer: dial})
		},
		"a cluster": func() goredis.UniversalClient {
			return goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}, Dialer: dial})
		},
	} {
		for durability, replicas := range map[string]int{"no durability": 0, "one replica": 1} {
			t.Run(name+"/"+durability, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					defer time.Sleep(time.Hour) // let the go-redis timeouts expire
					rdb := connect()
					defer rdb.Close()
					b, err := redis.New(adapter.NewNode(rdb), &redis.Options{Durability: redis.Durability{Replicas: replicas}})
					if err != nil {
						t.Fatal(err)
					}
					defer b.Close()
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					began := time.Now()
					_, err = b.Acquire(ctx, driver.Claim{Key: "k", ID: driver.NewIdentity("host:1").Next(), Weight: 1, Capacity: 1, TTL: time.Minute})
					if took := time.Since(began); err == nil || took != time.Second {
						t.Errorf("got %v after %v, want an error after 1s", err, took)
					}
					if c, ok := rdb.(*goredis.Client); ok && c.Options().ContextTimeoutEnabled {
						t.Error("the options of the user's client have changed")
					}
				})
			})
		}
	}
}
