package textfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReadDropsAByteOrderMarkAndKeepsItsLimit(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("\ufeffa\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(name, 5); got != "a\n" || err != nil {
		t.Errorf("got %q and %v, want a line with a", got, err)
	}
	if got, err := Read(name, 4); err == nil {
		t.Errorf("got %q, want an error for a file above the limit", got)
	}
}
