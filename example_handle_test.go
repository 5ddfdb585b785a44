package pawl_test

import (
	"context"
	"fmt"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/memory"
)

// A web handler acquires the lock, and the worker that does the job releases it. The two
// are processes of their own, and use the same store.
func ExampleLease_Detach() {
	store := new(memory.Store) // a Redis server, say
	web, _ := pawl.New(memory.New(store), nil)
	defer web.Close()
	worker, _ := pawl.New(memory.New(store), nil)
	defer worker.Close()
	ctx := context.Background()

	queue := make(chan string, 1)

	enqueue := func() error {
		lease, err := web.Mutex("invoice/42").TryAcquire(ctx)
		if err != nil {
			return err
		}
		defer lease.Release(ctx) // does nothing after a successful Detach
		handle, err := lease.Detach(ctx)
		if err != nil {
			return err
		}
		queue <- handle
		return nil
	}
	pay := func(ctx context.Context) error {
		fmt.Println("paying invoice/42")
		return ctx.Err()
	}
	work := func(ctx context.Context, handle string) error {
		lease, err := worker.Resume(ctx, handle)
		if err != nil {
			return err
		}
		defer lease.Release(ctx)
		ctx = lease.Context(ctx) // for your work: cancelled if the lock is lost
		return pay(ctx)
	}

	if err := enqueue(); err != nil {
		fmt.Println(err) // ErrHeld if the invoice already has a job
	} else if err := work(ctx, <-queue); err != nil {
		fmt.Println(err) // ErrLost if the job came too late
	}
	// Output: paying invoice/42
}
