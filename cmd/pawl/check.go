package main

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
)

func (p *program) checkCommand() *cobra.Command {
	var f handleFlags
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "check LOCK [--handle HANDLE]",
		Short: "Check whether you still hold a lock: exit 0 or 79",
		Example: `  pawl run deploy -- sh -c 'make build && pawl check deploy && make install'
  pawl check deploy --handle-file h`,
		Long: `Exit with 0 if the lock is still held, and with 79 if it was lost. If you pass no handle, pawl checks the lock of
the enclosing pawl run, or else the one in PAWL_HANDLE.`,
		Args:              usageArgs(cobra.ExactArgs(1)),
		ValidArgsFunction: p.completeLock,
		RunE: func(_ *cobra.Command, args []string) error {
			hs, s, err := p.withHandleOrEnv(&f, args[0])
			if err != nil {
				return err
			}
			defer s.Close()
			first, err := checkAll(s, hs)
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(p.printer, renewalOf(hs[0], first.TTL, first.Left))
			}
			return nil
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (p *program) withHandleOrEnv(f *handleFlags, key string) (handles, *store, error) {
	if f.text != "" || f.file != "" {
		return p.withHandle(f, key, p.stores.readStore)
	}
	// Prefer the lock of the enclosing pawl run. PAWL_HANDLE may be older than that run, or belong to
	// another lock.
	one, other := innermost(key)
	holder := os.Getenv("PAWL_HOLDER")
	ofRun := one.Holder == holder
	if !other {
		// PAWL_LOCKS has no entry for key, so only PAWL_HOLDER and PAWL_LOCK can show an enclosing run.
		// Don't rely on them if a handle is given: pawl acquire --export also sets PAWL_LOCK, together
		// with PAWL_HANDLE.
		ofRun = holder != "" && !f.given()
	}
	if ofRun && os.Getenv("PAWL_LOCK") == key {
		token, err := strconv.ParseUint(os.Getenv("PAWL_FENCE"), 10, 64)
		if err != nil {
			return nil, nil, usage("PAWL_FENCE is not a number")
		}
		one, other = outerLock{Holder: holder, Fence: token, Backend: os.Getenv("PAWL_BACKEND")}, true
	}
	if !other {
		return p.withHandle(f, key, p.stores.readStore)
	}
	backend := one.Backend
	p.stores.followEnclosingRun(backend)
	s, err := p.stores.readStore()
	return handles{{URL: backend, Key: key, ID: one.Holder, Grant: one.Fence, Token: one.Fence}}, s, err
}

// checkAll returns a failure unless all of hs hold their locks. Otherwise it returns the holder whose
// lease expires first.
func checkAll(s *store, hs handles) (pawl.Holder, error) {
	holders := make([]pawl.Holder, len(hs))
	read := make([]time.Time, len(hs))
	left := func(i int) time.Duration { return holders[i].Left - time.Since(read[i]) }

	// A lock may expire while the others are read. The second round reads those again that have
	// expired unless they were renewed.
	for range 2 {
		errs := forEachKey(s, hs, func(i int, h handle.Handle) (err error) {
			stillHeld := !read[i].IsZero() && (holders[i].Left <= 0 || left(i) > 0) // without a Left, the expiry is unknown
			if stillHeld {
				return nil
			}
			holders[i], err = retryUntilAnswered(func(ctx context.Context) (pawl.Holder, error) { return check(ctx, s, h) })
			read[i] = time.Now()
			return err
		})
		if err := firstFailure(s, hs, "not held", errs); err != nil {
			return pawl.Holder{}, err
		}
	}

	for i := range holders {
		if holders[i].Left > 0 {
			holders[i].Left = max(0, left(i))
		}
	}
	return slices.MinFunc(holders, func(a, b pawl.Holder) int { return cmp.Compare(a.Left, b.Left) }), nil
}

// check returns the store's record of h's claim, or a *pawl.LostError if h no longer holds its lock.
func check(ctx context.Context, s *store, h handle.Handle) (pawl.Holder, error) {
	holder, err := find(ctx, s, h.Key, h.ID)
	switch {
	case err != nil:
		return pawl.Holder{}, err
	case holder == nil, holder.Grant.Token != 0 && h.Grant != 0 && holder.Grant.Token != h.Grant:
		return pawl.Holder{}, &pawl.LostError{Reason: driver.Expired}
	case h.Weight > 1 && holder.Units() < h.Claim().Units():
		return pawl.Holder{}, handle.Outdated()
	}
	return *holder, nil
}
