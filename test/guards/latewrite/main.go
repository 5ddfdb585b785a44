// Command latewrite is a worker that adds to an account's balance under a lock. It can be paused
// between its read and its write, until its lease has expired:
//
//	latewrite -account postgres://... -locks DIR -add 10
//	latewrite -account redis://...    -locks DIR -add 10 -pause
//
// With -pause, it waits for a line on standard input after it has read the balance. Stop the process
// there (kill -STOP), let another worker add to the same account, and continue the first (kill -CONT).
// It then writes a sum that is based on a stale balance. The account's guard rejects that write, even
// if the other worker has only read the balance so far. With -unguarded there is no guard, and one
// update is lost.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/file"
)

// An account is the resource that the lock protects. set and setGuarded write the same data.
type account interface {
	raise(ctx context.Context) error // raises the guard's mark to the token of ctx
	balance(ctx context.Context) (int, error)
	set(ctx context.Context, balance int) error        // writes without any check
	setGuarded(ctx context.Context, balance int) error // writes unless the token of ctx is stale
}

func main() {
	url := flag.String("account", "", "`URL` of the account: postgres:// or redis://")
	locks := flag.String("locks", "", "`directory` of the locks")
	ttl := flag.Duration("ttl", time.Second, "how long a lease lasts that is not renewed")
	add := flag.Int("add", 0, "`amount` to add")
	pause := flag.Bool("pause", false, "wait for a line of input before the write")
	unguarded := flag.Bool("unguarded", false, "write without a guard")
	flag.Parse()
	err := work(*url, *locks, *ttl, *add, *pause, *unguarded)
	switch {
	case errors.Is(err, fence.ErrStale), errors.Is(err, pawl.ErrLost):
		fmt.Println("refused:", err)
		os.Exit(79)
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func work(url, locks string, ttl time.Duration, add int, pause, unguarded bool) error {
	ctx := context.Background()
	acc, err := openAccount(url)
	if err != nil {
		return err
	}
	store, err := file.New(locks)
	if err != nil {
		return err
	}
	client, err := pawl.New(store, &pawl.Options{TTL: ttl})
	if err != nil {
		return err
	}
	lease, err := client.Mutex("account").Acquire(ctx)
	if err != nil {
		return err
	}
	fmt.Println("acquired", lease.Token())
	held := lease.Context(ctx)
	if !unguarded { // otherwise a stale holder could write between our read and our write
		if err := acc.raise(held); err != nil {
			return err
		}
	}
	balance, err := acc.balance(held)
	if err != nil {
		return err
	}
	fmt.Println("read", balance)
	if pause {
		if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
			return err
		}
	}
	// A program that passes the lease's context on would probably be stopped in time, by a timer that
	// fires when the process continues. But that is not certain, and many client libraries take no
	// context. To show that case, drop the cancellation and keep only the token.
	late := context.WithoutCancel(held)
	if unguarded {
		err = acc.set(late, balance+add)
	} else {
		err = acc.setGuarded(late, balance+add)
	}
	if err != nil {
		return err
	}
	fmt.Println("wrote", balance+add)
	if err := lease.Release(ctx); err != nil && !errors.Is(err, pawl.ErrLost) {
		return err
	}
	return client.Close()
}

func openAccount(url string) (account, error) {
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres":
		return openPostgres(url)
	case "redis":
		return openRedis(url)
	}
	return nil, fmt.Errorf("-account %q: it is a URL with postgres:// or redis://", url)
}
