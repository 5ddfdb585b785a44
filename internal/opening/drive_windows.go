package opening

import (
	"path/filepath"
	"strings"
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
