package sqlcheck

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestASharedFileSystemIsRefusedUnlessOneMachineUsesIt(t *testing.T) {
	share, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	create := func(path string) string {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	isLocal := func(dir string) (string, bool) { return "NFS", dir != share }
	path, link := create(filepath.Join(share, "locks.db")), filepath.Join(t.TempDir(), "link.db")
	if err := os.Symlink(path, link); err != nil {
		t.Skip("needs symbolic links:", err)
	}

	for _, name := range []string{path, link} {
		if err := sqliteFile(name, isLocal); err == nil || !strings.HasSuffix(err.Error(), path+"-one-machine") {
			t.Errorf("%s: got %v, want a refusal that names the file to create", name, err)
		}
	}
	create(path + "-one-machine")
	for _, name := range []string{path, link, create(filepath.Join(t.TempDir(), "local.db"))} {
		if err := sqliteFile(name, isLocal); err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
	}
}
