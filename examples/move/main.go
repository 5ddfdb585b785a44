//go:build ignore

// This program copies the last token of each key to another store. It is one step of
// docs/stores/README.md#move-to-another-store. Run it in a clone:
//
//	go run examples/move/main.go OLD NEW KEY...
//
// The build tag keeps the libraries that it imports out of pawl's root module. Remove the tag in
// your copy.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"time"

	"github.com/go-sql-driver/mysql"
	_ "modernc.org/sqlite"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/s3/awsconfig"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
	"github.com/pawlock/pawl/storeurl"
	"github.com/pawlock/pawl/zookeeper"
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: go run examples/move/main.go OLD NEW KEY...")
	}
	from, to := open(os.Args[1]), open(os.Args[2])
	defer from.Close()
	defer to.Close()
	old, err := pawl.New(from, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer old.Close()
	for _, key := range os.Args[3:] {
		err := old.Mutex(key).Do(context.Background(), func(ctx context.Context, last *pawl.Lease) error {
			return carry(ctx, to, last.Token())
		})
		if err != nil {
			log.Fatalf("%s was not moved, run this program again: %v", key, err)
		}
	}
}

// carry makes all later tokens of the key greater than last.
func carry(ctx context.Context, to driver.Backend, last pawl.Token) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute) // longer than a quarantine
	defer cancel()
	c := driver.Claim{Key: last.Key, ID: driver.NewIdentity("carry").Next(), Weight: 1, Capacity: 1}
	c.TTL = min(time.Minute, to.Traits().MaxTTL)
	for c.Grant, err = to.Acquire(ctx, c); err != nil; c.Grant, err = to.Acquire(ctx, c) {
		if driver.Final(err) || ctx.Err() != nil {
			return err
		}
		time.Sleep(time.Second) // a new store may be in quarantine
	}
	c.Floor = last.Number
	_, err = to.Renew(ctx, c)
	return errors.Join(err, to.Release(ctx, c))
}

func open(url string) driver.Backend {
	backend, err := storeurl.Open(url, goredis.Opener(), etcd.Opener(), zookeeper.Opener(), nats.Opener(),
		file.Opener(), kubeconfig.Opener(), awsconfig.Opener(),
		pgnotify.Opener(), sqlstore.SQLiteOpener(), sqlstore.MySQLOpener(mysql.RegisterTLSConfig))
	if err != nil {
		log.Fatal(err)
	}
	return backend
}
