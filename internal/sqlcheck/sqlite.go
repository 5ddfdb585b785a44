package sqlcheck

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/pawlock/pawl/internal/flock"
)

// oneMachine is the suffix of a file beside a SQLite database, with which an operator says that only one
// machine uses that database. Like a table comment, it needs no setting in any client.
const oneMachine = "-one-machine"

// SQLiteFile returns an error if the database at path is on a file system whose locks may not exclude
// other machines, unless that risk was accepted.
func SQLiteFile(path string) error { return sqliteFile(path, flock.Local) }

func sqliteFile(path string, isLocal func(dir string) (name string, local bool)) error {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	name, local := isLocal(filepath.Dir(path))
	if local {
		return nil
	}
	if _, err := os.Stat(path + oneMachine); err == nil {
		return nil
	}
	return fmt.Errorf("the SQLite database is on %s, where other machines may not see its locks: stop all clients, and move it to a local disk. If only one machine uses it, create the empty file %s",
		name, path+oneMachine)
}
