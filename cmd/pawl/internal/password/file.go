package password

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"runtime"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// reread reads --password-file again for a new connection, because the password may have been rotated
// while the lock is held.
func (s *Source) reread() (string, error) {
	f, err := os.Open(s.File)
	if err != nil {
		return "", fmt.Errorf("cannot read --password-file: %w", err)
	}
	defer f.Close()

	// Read from the start, because on macOS each open of /dev/stdin or /dev/fd/3 shares one offset.
	password, err := firstLine(io.NewSectionReader(f, 0, math.MaxInt64))
	if err != nil {
		return "", fmt.Errorf("cannot read --password-file: %w", err)
	}
	return password, nil
}

func (s *Source) readPassword() (string, error) {
	f, err := os.Open(s.File)
	if err != nil {
		return "", err
	}
	defer f.Close()
	s.WarnIfReadable(s.File)
	return firstLine(f)
}

// maxPassword is the maximum length, in bytes, of the line that contains a password.
const maxPassword = 64 << 10

// firstLine returns the first line of r, which is the password. It does not wait for EOF, because a
// pipe may stay open.
func firstLine(r io.Reader) (string, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxPassword+1)
	lines.Split(func(saved []byte, atEOF bool) (int, []byte, error) {
		_, line, _ := bufio.ScanLines([]byte(input.Text(string(saved))), atEOF) // it never fails
		return 0, line, nil
	})
	lines.Scan()
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return "", fmt.Errorf("the first line is longer than the limit of %d KiB: put only the password there", maxPassword>>10)
	}
	return lines.Text(), lines.Err()
}

// WarnIfReadable warns if other users can read the secrets in a file.
func (s *Source) WarnIfReadable(name string) {
	if runtime.GOOS == "windows" {
		return // Go reports the mode 0666 whatever the permissions are
	}
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o077 != 0 {
		s.Note("%s can be read by other users (mode %04o): run chmod 600 %s", plain.Text(name), info.Mode().Perm(), plain.Shell(name))
	}
}

// credentialNow reads the credential of systemd.
func credentialNow() (string, error) {
	return (&Source{File: Credential(), Note: func(string, ...any) {}}).readPassword()
}

// Credential returns the path of the password file that systemd has given this service
// (LoadCredential=pawl.password:...), or "" if there is none.
func Credential() string {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	if dir == "" {
		return ""
	}
	name := filepath.Join(dir, "pawl.password")
	if _, err := os.Stat(name); err != nil {
		return ""
	}
	return name
}
