//go:build windows

package windows

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencefile"
	"github.com/pawlock/pawl/internal/inuse"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// openAsReader opens or creates a file, and lets others only read it.
func (a *account) openAsReader(name string) *os.File {
	path, err := syscall.UTF16PtrFromString(a.path(name))
	a.check(err)
	handle, err := syscall.CreateFile(path, syscall.GENERIC_READ, syscall.FILE_SHARE_READ, nil, syscall.OPEN_ALWAYS, 0, 0)
	a.check(err)
	f := os.NewFile(uintptr(handle), name)
	a.t.Cleanup(func() { f.Close() })
	return f
}

func TestOnlyAFileInUseIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sharingViolation = 32
		for errno, want := range map[syscall.Errno]time.Duration{
			syscall.ERROR_ACCESS_DENIED: 2 * time.Second, sharingViolation: 2 * time.Second, syscall.ERROR_PATH_NOT_FOUND: 0,
		} {
			began := time.Now()
			err := inuse.Retry(t.Context(), func() error { return &os.LinkError{Err: errno} })
			if got := time.Since(began); got != want || !errors.Is(err, errno) {
				t.Errorf("got %v after %v, want %v after %v", err, got, errno, want)
			}
		}
	})
}

func TestGuardWaitsForAFileInUseUntilTheLeaseIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, writes := newAccount(t), 0
		guard, err := fencefile.New(a.path("tokens"))
		a.check(err)
		write := func(ctx context.Context, number uint64) error {
			return guard.Do(ctx, "site", pawl.Token{Key: "job", Number: number}, func(context.Context) error { writes++; return nil })
		}
		a.check(write(t.Context(), 1))
		reader, began := a.openAsReader("tokens"), time.Now()
		const lostAfter = 105 * time.Millisecond
		ctx, cancel := context.WithTimeoutCause(t.Context(), lostAfter, pawl.ErrLost)
		defer cancel()
		if err := write(ctx, 2); !errors.Is(err, pawl.ErrLost) || time.Since(began) != lostAfter {
			t.Errorf("got %v after %v, want the loss after %v", err, time.Since(began), lostAfter)
		}
		time.AfterFunc(time.Second, func() { reader.Close() })
		a.check(write(t.Context(), 3))
		if writes != 2 {
			t.Errorf("got %d writes, want 2", writes)
		}
	})
}

func TestCLIWaitsForAFileInUse(t *testing.T) {
	t.Parallel()
	for line, code := range map[string]uint32{
		"acquire --ttl 1h job --handle-file": 78, "run job -c rem --metrics-file": 0, "run job -c rem --status-file": 78, "verify --html": 78,
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			a := newAccount(t)
			a.openAsReader("output")
			began := time.Now()
			a.pawl(line, "output").exits(code, "not write")
			if got := time.Since(began); got < inuse.Timeout {
				t.Errorf("got an exit after %v, want at least %v", got, inuse.Timeout)
			}
		})
	}
}
