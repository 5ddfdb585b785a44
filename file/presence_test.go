package file_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/flock"
)

func TestCloseRemovesThePresenceWhileAnotherProcessLooksAtIt(t *testing.T) {
	dir := t.TempDir()
	b := newMachine("boot").open(t, dir)
	acquire(t, b, mutex("k", "holder"))
	waiter := mutex("k", "waiter")
	waiter.Queue = true
	wantErr(t, "Acquire", second(b.Acquire(t.Context(), waiter)), driver.ErrHeld)
	names, err := filepath.Glob(filepath.Join(dir, file.AlivePrefix+"*"))
	if err != nil || len(names) != 1 {
		t.Fatalf("got the presences %q, %v, want one", names, err)
	}
	other, err := flock.Open(names[0], os.O_RDONLY)
	if err != nil {
		t.Fatal(err)
	}
	wantErr(t, "Close", b.Close(), nil)
	other.Close()
	wantErr(t, "the presence after Close", second(os.Stat(names[0])), os.ErrNotExist)
}
