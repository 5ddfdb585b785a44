package file_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
)

func TestUnusedRecordsAreRemovedAndTheirTokensRemembered(t *testing.T) {
	needsSweeps(t)
	dir := t.TempDir()
	m := newMachine("boot")
	b := m.open(t, dir)
	path := func(name string) string { return filepath.Join(dir, name) }
	released, held, recent := mutex("released", "a"), mutex("held", "b"), mutex("recent", "c")
	for _, c := range []driver.Claim{released, recent} {
		c.Grant = acquire(t, b, c)
		if err := b.Release(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	st, err := b.Inspect(t.Context(), released.Key, driver.Query{})
	if err != nil {
		t.Fatal(err)
	}
	acquire(t, b, held)
	for _, name := range []string{file.NewPrefix + "1", file.AlivePrefix + "1", "someone-elses"} {
		if err := os.WriteFile(path(name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{
		file.RecordName(released.Key), file.RecordName(held.Key),
		file.NewPrefix + "1", file.AlivePrefix + "1", "someone-elses",
	} {
		makeOld(t, path(name))
	}

	m.stepWall(-time.Hour)
	for range 2 { // the first sweep may only find that the previous one reached the end of the directory
		makeOld(t, path(file.FloorName))
		os.Remove(path(file.RecordName("another")))
		acquire(t, b, mutex("another", "a"))
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	want := []string{file.FloorName, file.RecordName("another"), file.RecordName(held.Key), file.RecordName(recent.Key), "someone-elses"}
	if !slices.Equal(names, want) {
		t.Errorf("files that are left: got %q, want %q", names, want)
	}
	if g := acquire(t, b, mutex(released.Key, "d")); g.Token <= st.Last {
		t.Errorf("token after the record was removed and the wall clock set back: got %d, want more than %d", g.Token, st.Last)
	}
}

func needsSweeps(t *testing.T) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("on Windows the store removes no record")
	}
}

// makeOld sets the modification time of the file at path to more than a day ago.
func makeOld(t *testing.T, path string) {
	t.Helper()
	old := time.Now().Add(-file.Idle - time.Minute)
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
}

func TestManyUnusedRecordsDelayNoCaller(t *testing.T) {
	needsSweeps(t)
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	dir := inMemory(t)
	b := open(t, dir)
	const most = 1000
	for i := range most {
		c := mutex(fmt.Sprint("old-", i), "a")
		c.Grant = acquire(t, b, c)
		if err := b.Release(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	left := func() []string {
		t.Helper()
		names, err := filepath.Glob(filepath.Join(dir, file.RecordName("old-")+"*"))
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	for _, name := range left() {
		makeOld(t, name)
	}
	for calls, before := 1, most; before > 0; calls++ {
		if calls > 100 {
			t.Fatalf("after %d calls: %d unused records are left", calls, before)
		}
		makeOld(t, filepath.Join(dir, file.FloorName))
		acquire(t, b, mutex(fmt.Sprint("new-", calls), "a"))
		now := len(left())
		if before-now > 200 {
			t.Errorf("call %d removed %d records: that makes its caller wait", calls, before-now)
		}
		before = now
	}
}

// A record may be removed while a process waits for its file lock. That process must not write to the
// unlinked file.
func TestRemovalOfRecordsLosesNoGrant(t *testing.T) {
	needsSweeps(t)
	dir := inMemory(t)
	var (
		workers sync.WaitGroup
		inside  atomic.Int32
		done    = make(chan struct{})
		removed atomic.Int32
		remover sync.WaitGroup
	)
	remover.Go(func() {
		for b := open(t, dir); ; {
			select {
			case <-done:
				return
			default:
				if file.Remove(b, "k") {
					removed.Add(1)
				}
			}
		}
	})
	end := time.Now().Add(time.Minute)
	for range 4 {
		workers.Go(func() {
			b := open(t, dir)
			ids := driver.NewIdentity("worker")
			// On a busy machine the remover may start late, so continue until it has removed a record.
			for i := 0; i < 300 || removed.Load() == 0 && time.Now().Before(end); i++ {
				c := mutex("k", ids.Next())
				g, err := b.Acquire(t.Context(), c)
				if errors.Is(err, driver.ErrHeld) {
					continue
				}
				if err != nil {
					t.Errorf("Acquire: %v", err)
					return
				}
				if n := inside.Add(1); n != 1 {
					t.Errorf("holders: got %d, want 1", n)
				}
				c.Grant = g
				if _, err := b.Renew(t.Context(), c); err != nil {
					t.Errorf("Renew right after the grant: %v", err)
				}
				inside.Add(-1)
				if err := b.Release(t.Context(), c); err != nil {
					t.Errorf("Release: %v", err)
				}
			}
		})
	}
	workers.Wait()
	close(done)
	remover.Wait()
	if removed.Load() == 0 {
		t.Error("no record was ever removed: the test shows nothing")
	}
}

// Each round simulates a day in which a client keeps creating new keys.
func TestSweepsKeepPaceWithNewKeys(t *testing.T) {
	needsSweeps(t)
	const keys = 500
	for _, format := range []string{"order-%d", "%0135d"} { // with the longest names, a sweep reads the fewest entries
		dir := inMemory(t)
		b := open(t, dir)
		for round := range 4 {
			for i := range keys {
				c := mutex(fmt.Sprintf(format, round*keys+i), "a")
				c.Grant = acquire(t, b, c)
				wantErr(t, "Release", b.Release(t.Context(), c), nil)
			}
			records, err := filepath.Glob(filepath.Join(dir, "lock-*"))
			if most := keys * 3 / 2; err != nil || len(records) > most {
				t.Fatalf("after day %d: got %d records, %v, want at most %d", round+1, len(records), err, most)
			}
			for _, path := range records {
				makeOld(t, path)
			}
		}
	}
}
