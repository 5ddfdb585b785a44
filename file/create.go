package file

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/flock"
)

// makeDir creates dir with mode 0700, unless it exists, and checks that it is usable. It returns the
// absolute path, so that a later chdir can't switch to a different set of locks.
func makeDir(dir string) (string, error) {
	if dir == "" {
		return "", &driver.FieldError{Field: "dir", Why: "is empty: name the directory that stores the locks"}
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	var parents []string // the parent of each missing directory; these must be synced afterwards
	for d := dir; d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Stat(d); err == nil {
			break
		}
		parents = append(parents, filepath.Dir(d))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // also fails if dir is a regular file
		return "", err
	}
	for _, parent := range parents {
		// We may have permission to write to a directory, but not to read it, and then can't sync it.
		// Ignore that permission error, except for dir's direct parent, which is parents[0].
		if err := flock.SyncDir(parent); err != nil && (parent == parents[0] || !errors.Is(err, fs.ErrPermission)) {
			return "", err
		}
	}
	// Read the directory now, to fail early if it is a regular file or is not readable.
	d, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer d.Close()
	if _, err := d.Readdirnames(1); err != nil && err != io.EOF {
		return "", err
	}
	if name, local := flock.Local(dir); !local {
		return "", fmt.Errorf("%w: %s is on %s, where other machines may not see its locks: use a directory on a local disk",
			driver.ErrUnsupported, dir, name)
	}
	return dir, nil
}

// create creates an empty record for key at path, unless one exists. The new token counter starts at
// the floor, a directory-wide value that is at least as high as the counter of every removed record. A
// key therefore never repeats a token, even if its earlier record was removed.
//
// The file is written under a temporary name and then linked, so no process sees a half-written
// record.
func (b *backend) create(ctx context.Context, path, key string) error {
	floor, err := b.lockFloor(ctx)
	if err != nil {
		return err
	}
	// Keep the floor locked until the record is linked. Otherwise a sweep could raise the floor above the
	// new record's token counter.
	defer floor.close()
	if sweepDue(floor, key) {
		b.sweep(floor)
	}
	return b.place(path, key, floor.header.last)
}

// place writes a new record for key at path, with last as its token counter. It does nothing if path
// exists.
func (b *backend) place(path, key string, last uint64) error {
	text, err := encodeBody(key, newLine())
	if err != nil {
		return err
	}
	h := header{at: headerSize, size: int64(len(text)), sum: checksum(text), last: last, boot: b.clock.boot}
	image := append(h.encode(), text...)
	if n := len(image) % blockSize; n > 0 {
		image = append(image, bytes.Repeat([]byte{'\n'}, blockSize-n)...)
	}
	f, err := newFile(b.dir, newPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(image)
	if err == nil {
		err = f.Sync() // sync before linking: after a crash, an empty file under the record's name would count as damaged
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil // another process created the record first; the caller retries, and opens that one
}

// newFile creates a file in dir whose name begins with prefix. Every user who may write to dir may
// write to the file. The rest of the name is random, so nobody can plant a file under that name in
// advance.
func newFile(dir, prefix string) (*os.File, error) {
	f, err := flock.Open(filepath.Join(dir, prefix+strings.ToLower(rand.Text())), os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, err
	}
	if err := flock.Share(f, dir); err != nil {
		f.Close()
		os.Remove(f.Name())
		return nil, err
	}
	return f, nil
}

// openFile opens an existing file. Anything but a regular file is a [*DamageError], because a symbolic
// link could point to another user's files.
func openFile(path string, flag int) (*os.File, error) {
	f, err := flock.Open(path, flag)
	var info fs.FileInfo
	var unseen error
	if err == nil {
		info, unseen = f.Stat()
	} else {
		info, unseen = os.Lstat(path)
	}
	if unseen == nil && !info.Mode().IsRegular() {
		f.Close() // f may be nil, which Close allows
		return nil, &DamageError{Path: path, Why: "it is not a regular file"}
	}
	return f, err
}

// lockFloor locks and reads the floor record, and creates it if necessary. The floor belongs to the
// directory rather than to a key. Its token counter is at least as high as that of every record that
// was ever removed.
func (b *backend) lockFloor(ctx context.Context) (*recordFile, error) {
	path := filepath.Join(b.dir, floorName)
	for {
		r, err := b.open(ctx, path)
		if errors.Is(err, fs.ErrNotExist) {
			if err := b.place(path, "", 0); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		if r.gone() {
			r.close()
			continue
		}
		if err := r.read(); err != nil {
			r.close()
			return nil, err
		}
		return r, nil
	}
}
