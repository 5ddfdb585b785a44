package fence_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencetest"
	"github.com/pawlock/pawl/internal/testkit/lendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A journal records what was appended to resources. It has no rollback, so it keeps whatever a failed
// write has appended.
type journal struct {
	mu      sync.Mutex
	entries map[string][]string
}

func (j *journal) Append(_ context.Context, resource, value string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.entries == nil {
		j.entries = make(map[string][]string)
	}
	j.entries[resource] = append(j.entries[resource], value)
	return nil
}

func (j *journal) Read(resource string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.entries[resource])
}

func TestConformance(t *testing.T) {
	fencetest.Run(t, fencetest.Harness{
		New: func(*testing.T) fencetest.Store {
			m, j := new(fence.Memory), new(journal)
			return fencetest.Store{Guard: func() fence.Guard { return m }, Append: j.Append, Read: j.Read}
		},
		Wrap: synctest.Test,
	})
}

// A write that returns ErrNotWritten leaves the mark unchanged. Such writes still run one at a time.
func TestAWriteThatChangesNothingStoresNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, writing := new(fence.Memory), 0
		nothing := func(context.Context) error {
			if writing++; writing > 1 {
				t.Error("two write at once")
			}
			time.Sleep(time.Second)
			writing--
			return fmt.Errorf("no such entry: %w", fence.ErrNotWritten)
		}
		for n := range 10 {
			go func() {
				time.Sleep(time.Duration(n) * 300 * time.Millisecond)
				if err := m.Do(t.Context(), "r", pawl.Token{Key: fmt.Sprint(n), Number: 9}, nothing); !errors.Is(err, fence.ErrNotWritten) {
					t.Errorf("got %v, want ErrNotWritten", err)
				}
			}()
		}
		time.Sleep(time.Minute)
		write := func(number uint64, err error) error {
			return m.Do(t.Context(), "r", pawl.Token{Key: "k", Number: number}, func(context.Context) error { return err })
		}
		if err := write(5, nil); err != nil {
			t.Errorf("after writes of nothing under other locks: %v", err)
		}
		write(9, fence.ErrNotWritten)
		if err := write(4, nil); !errors.Is(err, fence.ErrStale) {
			t.Errorf("4 after 5 has written: got %v, want ErrStale", err)
		}
		if err := write(6, nil); err != nil {
			t.Errorf("6 after 9 has written nothing: %v", err)
		}
	})
}

func TestBorrowedNamesStayInMarksAndErrors(t *testing.T) {
	var m fence.Memory
	var err error
	for _, number := range []uint64{7, 6} {
		lendtest.Handle(func(lend func(string) string) {
			err = m.Do(t.Context(), lend("bill"), pawl.Token{Key: lend("lock"), Number: number}, func(context.Context) error { return nil })
		})
	}
	want := &fence.StaleError{Resource: "bill", Token: pawl.Token{Key: "lock", Number: 6}, Highest: pawl.Token{Key: "lock", Number: 7}}
	if got, ok := errors.AsType[*fence.StaleError](err); !ok || *got != *want {
		t.Errorf("got %v, want %v", err, want)
	}
}
