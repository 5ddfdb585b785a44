package fencefile_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/fence/fencefile"
)

// Where nobody would lose access, the guard must not call chown, which a sandbox may forbid.
func TestAWriteKeepsTheOwnerAndGroupThatGiveAccess(t *testing.T) {
	type owner struct{ user, group int }
	const user, group = 4001, 4000
	root := owner{0, os.Getegid()}
	for _, tt := range []struct {
		name          string
		dirMode, mode fs.FileMode
		before, want  owner
	}{
		{"only the owner reads", 0o755, 0o600, owner{user, group}, owner{user, group}},
		{"the owner and the group read", 0o755, 0o640, owner{user, group}, owner{user, group}},
		{"the group reads the writer's own file", 0o755, 0o640, owner{0, group}, owner{0, group}},
		{"only the owner may replace the file", 0o777 | fs.ModeSticky, 0o644, owner{user, group}, owner{user, group}},
		{"everybody reads", 0o755, 0o644, owner{user, group}, root},
		{"the group has no access", 0o755, 0o600, owner{0, group}, root},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "fence")
			g := guard(t, path)
			err := errors.Join(g.Do(t.Context(), "r", token(1), nothing), os.Chmod(dir, tt.dirMode), os.Chmod(path, tt.mode))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.Chown(path, tt.before.user, tt.before.group); err != nil {
				t.Skipf("needs root: %v", err)
			}

			if err := g.Do(t.Context(), "r", token(2), nothing); err != nil {
				t.Fatal(err)
			}

			var stat syscall.Stat_t
			if err := syscall.Stat(path, &stat); err != nil {
				t.Fatal(err)
			}
			if got := (owner{int(stat.Uid), int(stat.Gid)}); got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}

func TestASpecialFileIsRejected(t *testing.T) {
	for name, fileType := range map[string]uint32{
		"named pipe":       syscall.S_IFIFO,
		"socket":           syscall.S_IFSOCK,
		"character device": syscall.S_IFCHR,
		"block device":     syscall.S_IFBLK,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "fence")
			const noDevice = 0
			if err := syscall.Mknod(path, fileType|0o600, noDevice); err != nil {
				t.Skipf("needs permission to create a %s: %v", name, err)
			}
			if _, err := fencefile.New(path); err == nil || !strings.Contains(err.Error(), "name a regular file") {
				t.Errorf("got %v, want the advice to name a regular file", err)
			}
		})
	}
}
