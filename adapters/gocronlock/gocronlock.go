// Package gocronlock lets the schedulers of several machines share their jobs, with
// [github.com/go-co-op/gocron/v2]. Each run of a job happens on one machine:
//
//	locker := gocronlock.NewLocker(client, 5*time.Second)
//	s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//
//	_, err = s.NewJob(
//		gocron.CronJob("0 3 * * *", false),
//		gocron.NewTask(func(ctx context.Context) error {
//			return sendBills(locker.Context(ctx)) // ends if the lock is lost
//		}),
//		gocron.WithName("bills"),
//	)
//
// The name of a job is the key of its lock. Without a name gocron takes that of the
// function, such as main.main.func1, which another program may have too.
//
// A [Locker] fits jobs that are due at a time of day, or at a full minute. A DurationJob
// counts from the start of its scheduler, so it is due at another moment on each machine.
// For such jobs run the scheduler on the leader, which needs no adapter:
//
//	err := client.Election("scheduler").Run(ctx, func(ctx context.Context, _ *pawl.Lease) error {
//		s, err := gocron.NewScheduler(gocron.WithStopTimeout(time.Hour)) // above your longest job
//		if err != nil {
//			return err
//		}
//		defer s.Shutdown()
//		_, err = s.NewJob(
//			gocron.DurationJob(time.Hour),
//			gocron.NewTask(refresh),
//			gocron.WithContext(ctx), // the task's context ends with the lead
//			gocron.WithStartAt(gocron.WithStartImmediately()),
//		)
//		if err != nil {
//			return err
//		}
//		s.Start()
//		<-ctx.Done()
//		return nil
//	})
package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/pawlock/pawl"
)

// A Locker gives each run of a job to the first scheduler that asks. It implements
// [gocron.Locker].
type Locker struct {
	client *pawl.Client
	runs   sync.Map // context of a job → its *run
}

// NewLocker returns a Locker that keeps its locks in the store of client.
//
// The lock of a job stays taken for minHold after a run has begun, even if the run is
// shorter. Otherwise a machine whose clock is a little late would run the job again.
// So minHold must be longer than the clocks of your machines differ, and shorter than the
// time between two runs.
func NewLocker(client *pawl.Client, minHold time.Duration) *Locker {
	return &Locker{client: client.With(pawl.Options{MinHold: minHold})}
}

// A run is one run of a job on this machine.
type run struct {
	locker *Locker
	job    context.Context // gocron gives the same one to all runs of a job
	lease  *pawl.Lease
}

// Lock is called by gocron before each run. It makes one attempt and doesn't wait, because
// a run that waited would come after the other one.
//
// After any error gocron skips the run, and tells only the listener
// [gocron.AfterLockError]. [pawl.ErrHeld] is normal: another machine runs the job. Any other
// error comes from the store, and then perhaps no machine runs it.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	// A run that has lost its lock may still be at work here. Beside another run with the
	// same context, it could take the lease of that one for its own.
	r := &run{locker: l, job: ctx}
	if _, busy := l.runs.LoadOrStore(ctx, r); busy {
		return nil, fmt.Errorf("%w: the previous run of %s is still in progress on this machine", pawl.ErrHeld, job)
	}
	lease, err := l.client.Mutex(job).TryAcquire(ctx)
	if err != nil {
		l.runs.Delete(ctx)
		return nil, err
	}
	r.lease = lease
	return r, nil
}

// Unlock is called by gocron after the run.
func (r *run) Unlock(ctx context.Context) error {
	r.locker.runs.Delete(r.job)
	return r.lease.Release(ctx)
}

// Context returns the context for the work of a task. It ends when the lock is lost, and
// when the scheduler shuts down. ctx must be the context that gocron gives to the task.
// With any other the result has already ended, because no lock belongs to it.
func (l *Locker) Context(ctx context.Context) context.Context {
	r, ok := l.runs.Load(ctx)
	if !ok {
		return ended(ctx, errors.New("gocronlock: this context does not belong to a job that runs under this Locker"))
	}
	return r.(*run).lease.Context(ctx)
}

// An Elector lets all jobs run on one machine, the leader. It implements [gocron.Elector].
// Give its Lead to an election, and shut the scheduler down before you end that:
//
//	elector := new(gocronlock.Elector)
//	go client.Election("scheduler").Run(ctx, elector.Lead)
//	s, err := gocron.NewScheduler(gocron.WithDistributedElector(elector))
//
// Deprecated: Run the scheduler inside [pawl.Election.Run], as the package comment shows.
// With an Elector, all machines skip a job that is due before the election is won. And each
// call of [Elector.Context] keeps some memory until the lead ends.
type Elector struct {
	lease atomic.Pointer[pawl.Lease] // the last one
}

// Lead is for [pawl.Election.Run]. It leads until ctx ends.
func (e *Elector) Lead(ctx context.Context, lease *pawl.Lease) error {
	e.lease.Store(lease)
	<-ctx.Done()
	return nil
}

var errNeverLed = errors.New("gocronlock: this machine has not been the leader yet")

// IsLeader is called by gocron before each run. It asks nobody, and returns nil if this
// machine leads.
func (e *Elector) IsLeader(context.Context) error {
	lease := e.lease.Load()
	if lease == nil {
		return errNeverLed
	}
	return lease.Check(0)
}

// Context returns the context for the work of a task. It ends when this machine no longer
// leads, and when ctx ends.
func (e *Elector) Context(ctx context.Context) context.Context {
	lease := e.lease.Load()
	if lease == nil {
		return ended(ctx, errNeverLed)
	}
	return lease.Context(ctx)
}

func ended(ctx context.Context, why error) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	cancel(why)
	return ctx
}
