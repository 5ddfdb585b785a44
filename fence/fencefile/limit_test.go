package fencefile

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

func TestAFileBeyondTheLimitIsRefused(t *testing.T) {
	name := t.TempDir() + "/marks"
	if err := errors.Join(os.WriteFile(name, []byte(heading), 0o600), os.Truncate(name, 10*maxSize)); err != nil {
		t.Fatal(err)
	}
	g, err := New(name)
	if err != nil {
		t.Fatal(err)
	}
	err = g.Do(t.Context(), "r", pawl.Token{Key: "k", Number: 1}, func(context.Context) error { return errors.New("written") })
	if err == nil || !strings.Contains(err.Error(), "limit of 32 MiB") {
		t.Errorf("got %v, want the limit", err)
	}
}

func TestStoredMarksOpenAtAnySize(t *testing.T) {
	name, key, marks := t.TempDir()+"/marks", strings.Repeat("k", 1<<15), table{}
	for i := range maxSize / len(key) {
		marks[strconv.Itoa(i)] = fence.Mark{Key: key, Exclusive: 34}
	}
	if err := os.WriteFile(name, marks.encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	g, err := New(name)
	if err != nil {
		t.Fatal(err)
	}
	err = g.Do(t.Context(), "7", pawl.Token{Key: key, Number: 33}, func(context.Context) error { return nil })
	if !errors.Is(err, fence.ErrStale) {
		t.Errorf("got %.200v, want ErrStale", err)
	}
}
