package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// rivals is how many new clients must find the lock of the probe held. One address may lead to several stores.
const rivals = 12

// probe takes a lock that nobody else uses, renews it and releases it.
func (e *Exam) probe(ctx context.Context) {
	began := time.Now()
	token, err := e.scratch(ctx)
	if errors.Is(err, errTwoHolders) {
		e.TwoStores(probe, "let the address lead to one master only", "%v", err)
		return
	}
	if err != nil {
		e.Found(probe, Fail, "", "see what the store says", "%v", err)
		return
	}
	e.Found(probe, Pass, "", "", "a lock was taken, with token %d, renewed and released, in %s", token, plain.Duration(time.Since(began)))
}

func (e *Exam) scratch(ctx context.Context) (token uint64, err error) {
	b, err := e.URL.Open()
	if err != nil {
		return 0, err
	}
	defer b.Close()
	ctx, cancel := context.WithTimeout(ctx, 15*Patience) // the rivals may take a third
	defer cancel()
	client, err := pawl.New(b, &pawl.Options{TTL: e.TTL, Label: "pawl doctor"})
	if err != nil {
		return 0, err
	}
	defer client.Close()
	key := "pawl-doctor/" + rand.Text()
	lease, err := client.Mutex(key).TryAcquire(ctx)
	if err != nil {
		return 0, fmt.Errorf("a lock can't be taken: %w", err)
	}
	twice := !e.URL.Kind().Local && e.grantsAgain(ctx, key)
	renewErr := lease.Renew(ctx)
	if twice && renewErr == nil { // else the lease may have ended before
		return 0, errTwoHolders
	}
	if err := lease.Release(ctx); err != nil {
		return 0, fmt.Errorf("a lock can't be released, and ends in %s: %w", plain.Duration(e.TTL), err)
	}
	if renewErr != nil {
		return 0, fmt.Errorf("a lock can't be renewed: %w", renewErr)
	}
	return lease.Token().Number, nil
}

var errTwoHolders = errors.New("two clients held the same lock at once: the address leads to two masters")

// grantsAgain reports whether one of the rivals gets key.
func (e *Exam) grantsAgain(ctx context.Context, key string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*Patience)
	defer cancel()
	for i := 0; i < rivals && ctx.Err() == nil; i++ {
		if e.tryAsRival(ctx, key) == nil {
			return true
		}
	}
	return false
}

func (e *Exam) tryAsRival(ctx context.Context, key string) error {
	b, err := e.URL.Open()
	if err != nil {
		return err
	}
	defer b.Close()
	client, err := pawl.New(b, &pawl.Options{TTL: e.TTL, Label: "pawl doctor"})
	if err != nil {
		return err
	}
	defer client.Close()
	lease, err := client.Mutex(key).TryAcquire(ctx)
	if err == nil {
		_ = lease.Release(ctx) // it ends with its TTL otherwise
	}
	return err
}
