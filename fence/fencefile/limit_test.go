package fencefile

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pawlock/pawl"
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
