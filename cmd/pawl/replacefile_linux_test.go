package main

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// The device is the test's own terminal, which not even root can replace.
func TestACharacterDeviceGetsTheTextAndKeepsItsMode(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "bash", "-c", `chmod 660 "$(tty)"
		pawl run --metrics-file "$(tty)" a -- true
		pawl acquire b --handle-file "$(tty)"
		stat -c 'it is a %F with mode %a.' "$(tty)"
		echo all done`)
	c.see("all done")
	c.wait()

	for _, want := range []string{`pawl_run_exit_code{lock="a"} 0`, "pawl1.", "character special file with mode 660."} {
		if !strings.Contains(c.screen.String(), want) {
			t.Errorf("got a screen without %q", want)
		}
	}
}

func TestOtherSpecialFilesAreRejectedAndKept(t *testing.T) {
	t.Parallel()
	for kind, fileType := range map[string]uint32{
		"a named pipe":   syscall.S_IFIFO,
		"a socket":       syscall.S_IFSOCK,
		"a block device": syscall.S_IFBLK,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			url := fileURL(t)
			name := filepath.Join(t.TempDir(), "special")
			const noDevice = 0
			if err := syscall.Mknod(name, fileType|0o600, noDevice); err != nil {
				t.Skipf("needs permission to create %s: %v", kind, err)
			}

			for _, command := range []struct {
				args []string
				code int
			}{
				{[]string{"acquire", "--handle-file", name, "k"}, exitConfig},
				{[]string{"run", "--metrics-file", name, "k", "true"}, exitOK},
			} {
				r := startPawl(t, url, command.args...)
				if code := r.wait().ExitStatus(); code != command.code {
					t.Errorf("%q: got exit code %d, want %d", command.args, code, command.code)
				}
				if got, want := r.stderr.String(), "is "+kind+": name a regular file"; !strings.Contains(got, want) {
					t.Errorf("%q: got %q, want %q", command.args, got, want)
				}
				if info, err := os.Lstat(name); err != nil || info.Mode().IsRegular() {
					t.Fatalf("%q has replaced or removed %s: %v", command.args, kind, err)
				}
				if isHeld(t, url, "k") {
					t.Fatalf("%q has left the lock held", command.args)
				}
			}
		})
	}
}

// The test only asks for the decision, because a wrong one would replace the machine's /dev/stdout.
func TestLinksInTheDeviceDirectoryAreIrreplaceable(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/dev", filepath.Join(dir, "devices")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for name, want := range map[string]bool{
		"/dev/stdout":           true,
		"//dev/./stderr":        true,
		"/dev/fd/1":             true,
		"/dev/pts/link":         true,
		"devices/stdin":         true,
		"devices/../dev/stdout": true,
		"/dev/shm/link":         false,
		"stdout":                false,
	} {
		if got := irreplaceable(name, fs.ModeSymlink) != ""; got != want {
			t.Errorf("%s: got irreplaceable %v, want %v", name, got, want)
		}
	}
}

// Another user may have put the link there, to read the handle from a pipe.
func TestAnOrdinaryLinkIsReplacedAndNotFollowed(t *testing.T) {
	t.Parallel()
	link := filepath.Join(t.TempDir(), "link")
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(pipe, link); err != nil {
		t.Fatal(err)
	}

	err := replaceFile(t.Context(), link, "new", 0o644, func(w io.Writer) error {
		_, err := io.WriteString(w, "text")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	if info, err := os.Lstat(link); err != nil || info.Mode() != 0o644 {
		t.Fatalf("got %v, %v, want a regular file with mode 0644", info, err)
	}
	if got := read(t, link); got != "text" {
		t.Errorf("got %q, want text", got)
	}
}
