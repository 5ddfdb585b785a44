package visitor_test

import (
	"strings"
	"testing"
)

// A variant is the program of a store's page, changed as the text of the page allows.
type variant struct {
	name, page string
	changes    []string // pairs of old and new text
}

func variants() []variant {
	const connect = `rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})`
	return []variant{
		{"cluster", "redis", []string{connect, `rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"localhost:6379"}})`}},
		{"rueidis", "redis", []string{
			`"github.com/redis/go-redis/v9"`, `"github.com/redis/rueidis"`,
			`"github.com/pawlock/pawl/redis/goredis"`, `goredis "github.com/pawlock/pawl/redis/rueidis"`,
			connect, `rdb := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"localhost:6379"}}))`,
		}},
		{"quorum", "redlock", []string{
			`"github.com/pawlock/pawl/storeurl"`, `"github.com/pawlock/pawl/quorum"; "github.com/redis/go-redis/v9"`,
			`backend, err := storeurl.Open(os.Getenv("PAWL_URL"), goredis.Opener())`, `var nodes []quorum.Node
			for _, addr := range []string{"localhost:6379", "localhost:6380", "localhost:6381"} {
				rdb := redis.NewClient(&redis.Options{Addr: addr})
				defer rdb.Close()
				nodes = append(nodes, quorum.Node{Name: addr, Backend: goredis.New(rdb), Probe: goredis.Probe(rdb)})
			}
			backend, err := quorum.New(nodes, nil)`,
		}},
		{"natsconn", "nats", []string{
			`"github.com/pawlock/pawl/storeurl"`, `natsgo "github.com/nats-io/nats.go"`,
			`backend, err := storeurl.Open(os.Getenv("PAWL_URL"), nats.Opener())`,
			`conn, err := natsgo.Connect("nats://localhost:4222", natsgo.MaxReconnects(-1), natsgo.IgnoreAuthErrorAbort(), natsgo.PingInterval(2*time.Second))`,
			`defer backend.Close()`, `defer conn.Close(); backend := nats.New(conn, nil); defer backend.Close()`,
		}},
		{"pgnotify", "postgresql", []string{
			`"database/sql"`, `"database/sql"; "github.com/jackc/pgx/v5/pgxpool"; "github.com/pawlock/pawl/sqlstore/pgnotify"`,
			`_ "github`, `"github`,
			`db, err := sql.Open("pgx",`, `pool, err := pgxpool.New(ctx,`,
			`defer db.Close()`, `defer pool.Close(); db := stdlib.OpenDBFromPool(pool); defer db.Close()`,
			`sqlstore.New(db, sqlstore.PostgreSQL)`, `pgnotify.New(db)`,
		}},
	}
}

// of returns the variant of program.
func (v variant) of(t *testing.T, program string) string {
	for i := 0; i < len(v.changes); i += 2 {
		if !strings.Contains(program, v.changes[i]) {
			t.Fatalf("%s: the program of %s.md has no %s", v.name, v.page, v.changes[i])
		}
	}
	return strings.NewReplacer(v.changes...).Replace(program)
}

// asStandby lets program wait for a lock just before it closes its client.
func asStandby(program string) string {
	return strings.ReplaceAll(program, "defer client.Close()", "defer client.Close(); defer standBy(client)")
}

// shutdownCheck is linked with the programs. With $SHUTDOWN it fails unless the shutdown of
// a standby is quick, and leaves no goroutine. Each program has its own process, so it sees no
// goroutine of another test.
const shutdownCheck = `package main

import (
	"context"
	"log"
	"os"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/pawlock/pawl"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

var standing = make(chan struct{})

func standBy(client *pawl.Client) {
	if os.Getenv("SHUTDOWN") == "" {
		return
	}
	key, waits := os.Getenv("PAGE"), make(chan struct{})
	must(client.Election(key).Campaign(context.Background()))
	observer := &pawl.Observer{Waiting: func(string, *pawl.HeldError) { close(waits) }}
	go client.With(pawl.Options{Observer: observer}).Election(key).Campaign(context.Background())
	<-waits
	time.Sleep(300 * time.Millisecond) // it begins to listen
	close(standing)
}

func runPage(page func()) {
	if os.Getenv("SHUTDOWN") == "" {
		page()
		return
	}
	before := runtime.NumGoroutine()
	go page()
	select {
	case <-standing:
	case <-time.After(2 * time.Minute):
		log.Fatal("the program has not waited for a lock")
	}
	// An idle listener or connection ends by itself after ten seconds or more. The limit is
	// below that. It counts naps, so a frozen or starved process gets more time.
	for naps := 0; runtime.NumGoroutine() > before; naps++ {
		if naps == 800 {
			pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
			log.Fatal("the shutdown has left these goroutines")
		}
		time.Sleep(10 * time.Millisecond)
	}
}
`
