package opening

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/pawlock/pawl/internal/percent"
)

// drivePath turns /C:/dir, c:/dir and C:\dir\ into C:\dir. It returns false for a path that does
// not begin at the root of a drive.
func drivePath(path string) (native string, ok bool) {
	path = filepath.FromSlash(strings.TrimPrefix(path, "/"))
	if len(path) < 3 || path[1:3] != `:\` {
		return "", false
	}
	letter := strings.ToUpper(path[:1])
	return filepath.Clean(letter + path[1:]), "A" <= letter && letter <= "Z"
}

func requireDrive(scheme, rawPath string) error {
	if _, ok := drivePath(percent.Decode(rawPath)); !ok {
		return fmt.Errorf("on Windows its path must begin with the letter of a local drive, as in %s:///C:/locks", scheme)
	}
	return rejectDoubtful(filepath.ToSlash(strings.TrimPrefix(rawPath, "/")))
}
