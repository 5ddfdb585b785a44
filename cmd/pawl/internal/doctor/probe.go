package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/quiet"
	"github.com/pawlock/pawl/storeurl"
)

// rivals is how many new clients must find the lock of the probe held. One address may lead to several stores.
const rivals = 12

// probe takes a lock that nobody else uses, renews it and releases it.
func (e *Exam) probe(ctx context.Context, each HostKind) {
	remark := e.probeAddresses(ctx, each)
	if e.Failed(probe) {
		return
	}
	began := time.Now()
	token, err := e.scratch(ctx)
	if errors.Is(err, errTwoHolders) {
		e.TwoStores(probe, "point the address at a single master", "%v", err)
		return
	}
	if err != nil {
		e.Found(probe, Fail, "", "fix the error that the store reports", "%v", err)
		return
	}
	e.Found(probe, Pass, "", "", "a lock was acquired with token %d, renewed and released in %s%s", token, plain.Duration(time.Since(began)), remark)
}

func (e *Exam) scratch(ctx context.Context) (token uint64, err error) {
	client, closeClient, err := e.newClient(ctx, e.URL)
	if err != nil {
		return 0, err
	}
	defer closeClient()
	ctx, cancel := context.WithTimeout(ctx, 15*Patience) // the rivals may take a third
	defer cancel()
	key := probeKey()
	lease, err := client.Mutex(key).TryAcquire(ctx)
	if err != nil {
		return 0, fmt.Errorf("a lock can't be acquired: %w", err)
	}
	twice := !e.URL.Kind().Local && e.grantsAgain(ctx, key)
	renewErr := lease.Renew(ctx)
	if twice && renewErr == nil { // else the lease may have ended before
		return 0, errTwoHolders
	}
	if err := lease.Release(ctx); err != nil {
		return 0, fmt.Errorf("a lock can't be released, and expires in %s: %w", plain.Duration(e.TTL), err)
	}
	if renewErr != nil {
		return 0, fmt.Errorf("a lock can't be renewed: %w", renewErr)
	}
	return lease.Token().Number, nil
}

var errTwoHolders = errors.New("two clients held the same lock concurrently: the address leads to two masters")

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
	client, closeClient, err := e.newClient(ctx, e.URL)
	if err != nil {
		return err
	}
	defer closeClient()
	lease, err := client.Mutex(key).TryAcquire(ctx)
	if err == nil {
		_ = lease.Release(ctx) // if this fails, the lock expires with its TTL
	}
	return err
}

func probeKey() string { return "pawl-doctor/" + rand.Text() }

// newClient returns a client with its own connections. closeClient also releases its locks.
func (e *Exam) newClient(ctx context.Context, u *storeurl.URL) (client *pawl.Client, closeClient func(), err error) {
	b, err := u.Open()
	if err != nil {
		return nil, nil, err
	}
	select {
	case <-ConnectAhead(b):
	case <-ctx.Done():
	}
	client, err = quiet.Client(b, &pawl.Options{TTL: e.TTL, Label: "pawl doctor"})
	if err != nil {
		b.Close()
		return nil, nil, err
	}
	return client, func() {
		client.Close()
		b.Close()
	}, nil
}
