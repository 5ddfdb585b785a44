// Package fencefile guards resources of one machine, among processes: what
// scripts write, say. It keeps its marks in a file.
//
//	guard, err := fencefile.New("/var/lib/invoices/fence")
//	...
//	err = fence.Do(ctx, guard, "invoices", func(ctx context.Context) error {
//		return exec.CommandContext(ctx, "rsync", "-a", "new/", "/srv/invoices").Run()
//	})
//
// pawl fence check does the same for a shell.
package fencefile

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/flock"
	"github.com/pawlock/pawl/internal/inuse"
)

// A Guard keeps its marks in a file. Any number of processes, and of goroutines,
// may use the same one. A file above 32 MiB is read only if it ends as a file of marks does.
type Guard struct{ path string }

// New returns a guard with its marks in the file path, which is made by the first
// write; its directory must exist. The file must have one name: a symbolic link is
// refused, and a hard link must not be made. Beside the file lies path.lock, which is
// locked while a write is under way and must not be removed. Only those who may write
// path.lock can lock it. The directory has to be on a local disk: elsewhere other
// machines may not see the lock, which is [pawl.ErrUnsupported].
func New(path string) (*Guard, error) {
	if path == "" {
		return nil, &pawl.FieldError{Field: "path", Why: "is empty: name the file in which the guard stores its tokens"}
	}
	path, err := filepath.Abs(path) // a later chdir must not lead elsewhere
	if err != nil {
		return nil, err
	}
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		// The lock file is beside the file, so each link would have a lock of its own.
		return nil, &fs.PathError{Op: "open", Path: path, Err: errors.New("is a symbolic link: name the file itself")}
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	path = filepath.Join(dir, filepath.Base(path))
	if info, err := os.Stat(dir); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: errors.New("is not a directory")}
	}
	if name, local := flock.Local(dir); !local {
		return nil, fmt.Errorf("%w: %s is on %s, where other machines may not see its lock: use a directory on a local disk",
			pawl.ErrUnsupported, dir, name)
	}
	return &Guard{path}, nil
}

// Do implements [fence.Guard]. All writes under one file take turns, whatever the
// resource; where that is too few give each resource a file of its own. The token
// is on disk before write begins, and stays there if write fails.
//
// If a process is killed, it gives its turn away at once, but its children may go on
// writing. Pass them the file of [LockFromContext], and they keep the turn.
func (g *Guard) Do(ctx context.Context, resource string, token pawl.Token, write func(ctx context.Context) error) error {
	inner, err := fence.Enter(ctx, g, resource, token)
	if err != nil {
		return err
	}
	if ctx.Value(turnKey{g.path}) != nil {
		return fmt.Errorf("%w: the tokens of %q are also stored in %s", fence.ErrNested, resource, g.path)
	}
	turn, err := openLock(g.path + ".lock")
	if err != nil {
		return err
	}
	defer turn.Close() // gives it back, unless a child has it
	if err := flock.Lock(ctx, turn, true); err != nil {
		return err
	}
	if ctx.Err() != nil { // the lease, maybe, while we waited
		return context.Cause(ctx)
	}
	var before fence.Mark
	err = g.change(ctx, resource, func(m fence.Mark) (fence.Mark, error) {
		before = m
		return m.Raise(resource, token)
	})
	if err != nil {
		return err
	}
	inner = context.WithValue(inner, turnKey{g.path}, turn)
	err = write(context.WithValue(inner, lockKey{}, turn))
	if errors.Is(err, fence.ErrNotWritten) {
		if back := g.change(ctx, resource, func(fence.Mark) (fence.Mark, error) { return before, nil }); back != nil {
			return errors.Join(err, back)
		}
	}
	return err
}

// openLock opens the file that is locked while a write is under way, and makes it if it
// isn't there. To lock a file it is enough to have it open, for reading too. So nobody may
// read this one: it can be locked by those who may write it, and by no others.
func openLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o222)
	if !errors.Is(err, fs.ErrExist) {
		return f, err
	}
	// Somebody else may have put a link there. To open what it leads to changes nothing.
	there, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if there.Mode().IsRegular() {
		if f, err = os.OpenFile(path, os.O_WRONLY, 0); err != nil {
			return nil, err
		}
		if opened, err := f.Stat(); err == nil && os.SameFile(there, opened) {
			return f, nil
		}
		f.Close()
	}
	return nil, &fs.PathError{Op: "open", Path: path, Err: errors.New("is not a regular file: remove it")}
}

// change brings the mark to disk that next makes of the one of resource.
func (g *Guard) change(ctx context.Context, resource string, next func(fence.Mark) (fence.Mark, error)) error {
	f, err := os.Open(g.path)
	var marks table
	switch {
	case errors.Is(err, fs.ErrNotExist):
		marks = table{}
	case err != nil:
		return err
	default:
		text, err := readFile(f)
		f.Close()
		if err != nil {
			return err
		}
		if marks, err = parse(text); err != nil {
			return fmt.Errorf("%s is corrupt or was not written by a guard: %w: restore it, or remove it when no client can hold the lock", g.path, err)
		}
	}
	before := marks[resource]
	after, err := next(before)
	if err != nil || after == before {
		return err
	}
	marks[resource] = after
	if after == (fence.Mark{}) {
		delete(marks, resource)
	}
	return g.replace(ctx, marks.encode())
}

// replace makes text the content of the file: all of it or nothing, on disk
// before it returns.
func (g *Guard) replace(ctx context.Context, text []byte) error {
	// A new name that nobody can guess: no link can lie there, and no file of others. If
	// this process is killed here the file stays, and nobody reads it.
	next := g.path + ".new." + rand.Text()
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	if old, statErr := os.Lstat(g.path); statErr == nil && old.Mode().IsRegular() {
		err = f.Chmod(old.Mode().Perm()) // others may have to read it, whatever the umask is here
	}
	if err == nil {
		_, err = f.Write(text)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = inuse.Retry(ctx, func() error { return os.Rename(next, g.path) })
	}
	if err != nil {
		_ = os.Remove(next)
		return err
	}
	return flock.SyncDir(filepath.Dir(g.path))
}

type (
	turnKey struct{ path string }
	lockKey struct{}
)

// LockFromContext returns the locked file of the innermost Do around ctx. The file stays
// locked until all processes that have it open have ended or closed it. Pass it to a
// command as one of exec.Cmd's ExtraFiles: then the command keeps the turn even if this
// process is killed. Do not close the file. On Windows a command can't keep the turn.
func LockFromContext(ctx context.Context) (*os.File, bool) {
	f, ok := ctx.Value(lockKey{}).(*os.File)
	return f, ok
}
