package bench_test

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	files "github.com/pawlock/pawl/file"
)

func newPawlOnFiles(t testing.TB, dirs []string) *peer {
	b, err := files.New(filepath.Join(dirs[0], "pawl"))
	if err != nil {
		t.Fatal(err)
	}
	return newPawlOn(t, b)
}

// newFlock returns a peer that only opens a file and locks it with flock(2), without writing.
func newFlock(_ testing.TB, dirs []string) *peer {
	return &peer{name: "flock", lock: func(_ context.Context, key string) (func(context.Context) error, uint64, error) {
		f, err := os.OpenFile(filepath.Join(dirs[0], key), os.O_CREATE|os.O_RDONLY, 0o600)
		if err != nil {
			return nil, 0, err
		}
		return func(context.Context) error { return f.Close() }, 0, syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	}}
}
