package doctor

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// probe takes a lock that nobody else uses, renews it and releases it.
func (e *Exam) probe(ctx context.Context) {
	began := time.Now()
	token, err := e.scratch(ctx)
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
	ctx, cancel := context.WithTimeout(ctx, 10*Patience)
	defer cancel()
	client, err := pawl.New(b, &pawl.Options{TTL: e.TTL, Label: "pawl doctor"})
	if err != nil {
		return 0, err
	}
	defer client.Close()
	lease, err := client.Mutex("pawl-doctor/" + rand.Text()).TryAcquire(ctx)
	if err != nil {
		return 0, fmt.Errorf("a lock can't be taken: %w", err)
	}
	renewErr := lease.Renew(ctx)
	if err := lease.Release(ctx); err != nil {
		return 0, fmt.Errorf("a lock can't be released, and ends in %s: %w", plain.Duration(e.TTL), err)
	}
	if renewErr != nil {
		return 0, fmt.Errorf("a lock can't be renewed: %w", renewErr)
	}
	return lease.Token().Number, nil
}
