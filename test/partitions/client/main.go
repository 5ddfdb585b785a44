//go:build linux

// Command client takes locks for test/partitions until it is killed, and prints a journal.
//
//	client KIND@HOST URL TTL-SECONDS KEY...
//
// The kinds "go" and "rueidis" use the library, and "cli" uses pawl run.
// clients/node/test/partition-client.mjs does the same in Node.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/pawlock/pawl/test/partitions/journal"
)

const maxTurns = 20000 // of each caller

// A turn is one acquire, and the work under its lease.
type turn struct {
	Client, Key string
	Wait, Hold  time.Duration
}

func main() {
	if len(os.Args) == 3 && os.Args[1] == "job" {
		runJob(os.Args[2])
		return
	}
	if len(os.Args) < 5 {
		log.Fatal("usage: client KIND@HOST URL TTL-SECONDS KEY...")
	}
	name, url := os.Args[1], os.Args[2]
	ttl, err := time.ParseDuration(os.Args[3] + "s")
	if err != nil {
		log.Fatal(err)
	}
	take, pause := withCLI(url, ttl), time.Second // starting processes takes much more CPU
	if kind, _, _ := strings.Cut(name, "@"); kind != "cli" {
		take, pause = withLibrary(kind, url, ttl), 300*time.Millisecond
	}
	var callers sync.WaitGroup
	for _, key := range os.Args[4:] {
		callers.Go(func() {
			for n := range maxTurns {
				take(nextTurn(name, key, n, ttl))
				time.Sleep(pause)
			}
		})
	}
	callers.Wait()
}

func nextTurn(client, key string, n int, ttl time.Duration) turn {
	switch key {
	case journal.Fresh:
		return turn{client, fmt.Sprint(key, "/", client, "/", n), 2 * time.Second, 0}
	case journal.Contended:
		return turn{client, key, time.Hour, 50*time.Millisecond + rand.N(100*time.Millisecond)}
	}
	return turn{client, key, time.Hour, 2*ttl + rand.N(ttl)}
}

// work records that the lease is valid, until the turn is over or the lease is lost.
// It reads the clock before it asks, so a pause between the two can't prolong the recorded hold.
func (t turn) work(token uint64, valid func() bool) {
	end := journal.Now() + t.Hold
	for kind := journal.Granted; ; kind = journal.Holding {
		now := journal.Now()
		if !valid() {
			kind = journal.Lost
		}
		t.record(journal.Event{At: now, Kind: kind, Token: token})
		if kind == journal.Lost || now >= end {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (t turn) recordError(kind string, err error) {
	t.record(journal.Event{At: journal.Now(), Kind: kind, Error: err.Error()})
}

func (t turn) record(e journal.Event) {
	e.Client, e.Key = t.Client, t.Key
	if err := json.NewEncoder(os.Stdout).Encode(e); err != nil {
		log.Fatal(err)
	}
}
