package gocronlock_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/adapters/gocronlock"
	"github.com/pawlock/pawl/memory"
)

func ExampleLocker() {
	client, err := pawl.New(memory.New(nil), nil) // in production: Redis, or another store that all machines share
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	sent := make(chan bool)
	updateBills := func(ctx context.Context) error {
		fmt.Println("updating the bills")
		close(sent)
		return ctx.Err()
	}

	jobs := client.With(pawl.Options{MaxHold: 6 * time.Hour}) // a hung run must not block later nights
	locker := gocronlock.NewLocker(jobs, 5*time.Second)
	s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		log.Fatal(err)
	}
	report := func(_ uuid.UUID, job string, err error) { log.Printf("%s: %v", job, err) } // gocron itself logs nothing
	_, err = s.NewJob(
		gocron.CronJob("0 3 * * *", false),
		gocron.NewTask(func(ctx context.Context) error {
			return updateBills(locker.Context(ctx)) // this context is cancelled if the lock is lost
		}),
		gocron.WithName("bills"),
		gocron.WithEventListeners(gocron.AfterLockError(report), gocron.AfterJobRunsWithError(report)),
	)
	if err != nil {
		log.Fatal(err)
	}
	s.Start()
	defer s.Shutdown()

	if err := s.Jobs()[0].RunNow(); err != nil { // don't wait until 3 o'clock
		log.Fatal(err)
	}
	<-sent
	// Output: updating the bills
}
