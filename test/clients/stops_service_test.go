package clients

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

// goServiceArg makes the test binary run serveInGo instead of the tests, which saves a build.
const goServiceArg = "go-service"

// The ways in which the manual lets a service stop.
const (
	workFirst = "work first" // It stops its work, and then closes the client.
	closeOnly = "close only" // It closes the client while the work runs.
)

// serveInGo is the Go service of stops_linux_test.go. It returns the exit code.
func serveInGo(url, how string) int {
	terminated, stopListening := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stopListening()
	ctx, stopWork := context.WithCancel(context.Background())
	defer stopWork()

	backend, err := storeurl.Open(url, goredis.Opener())
	if err != nil {
		log.Panic(err)
	}
	client, err := library.New(backend, &library.Options{TTL: 2 * time.Hour})
	if err != nil {
		log.Panic(err)
	}

	finish := make(chan struct{})
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1)) // an error ends the work too
		close(finish)
	}()
	work := func(ctx context.Context, name string) error {
		fmt.Println("working", name)
		select {
		case <-finish:
			fmt.Println("finished", name)
		case <-ctx.Done():
		}
		return ctx.Err()
	}

	// The test judges by the store, so the errors of these calls don't matter.
	var callers sync.WaitGroup
	single := func(name string, do func(context.Context, func(context.Context, *library.Lease) error) error) {
		callers.Go(func() {
			_ = do(ctx, func(ctx context.Context, _ *library.Lease) error { return work(ctx, name) })
		})
	}
	multi := func(name string, locks ...*library.Lock) {
		callers.Go(func() {
			_ = client.Multi(locks...).Do(ctx, func(ctx context.Context, _ library.MultiLease) error { return work(ctx, name) })
		})
	}
	single("mutex", client.Mutex("mutex").Do)
	multi("multi", client.Mutex("multi/a"), client.Mutex("multi/b"))
	single("once", client.Once("once", time.Hour).Lock().Do)
	multi("job", client.Once("job/a", time.Hour).Lock(), client.Mutex("job/b"))
	single("election", client.Election("election").Run)

	<-terminated.Done()
	fmt.Println("stopping")
	if how == workFirst {
		stopWork()
		callers.Wait()
	}
	if err := client.Close(); err != nil {
		fmt.Println(err)
	}
	return 143
}
