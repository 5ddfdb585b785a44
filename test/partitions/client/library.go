//go:build linux

package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/rueidis"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
	"github.com/pawlock/pawl/storeurl"
	"github.com/pawlock/pawl/test/partitions/journal"
	"github.com/pawlock/pawl/zookeeper"
)

// withLibrary returns a function that takes turns on one client of the Go library.
func withLibrary(kind, url string, ttl time.Duration) func(turn) {
	redis := goredis.Opener()
	if kind == "rueidis" {
		redis = rueidis.Opener()
	}
	store, err := storeurl.Open(url, redis, etcd.Opener(), nats.Opener(), zookeeper.Opener(), pgnotify.Opener())
	if err != nil {
		log.Fatal(err)
	}
	client, err := pawl.New(store, &pawl.Options{TTL: ttl})
	if err != nil {
		log.Fatal(err)
	}
	return func(t turn) {
		ctx, cancel := context.WithTimeout(context.Background(), t.Wait)
		defer cancel()
		lease, err := client.Mutex(t.Key).Acquire(ctx)
		if err == nil {
			t.work(lease.Token().Number, lease.Valid)
			err = lease.Release(context.Background())
		}
		if errors.Is(err, pawl.ErrHeld) {
			t.recordError(journal.Rejected, err)
		} else if err != nil {
			t.recordError(journal.Failed, err)
		}
	}
}
