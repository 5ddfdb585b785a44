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

// makeDir creates dir for its owner alone, unless it exists. It returns the absolute
// name, because a later chdir must not lead to other locks.
func makeDir(dir string) (string, error) {
	if dir == "" {
		return "", &driver.FieldError{Field: "dir", Why: "is empty: name the directory that stores the locks"}
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	var parents []string // of the directories that are missing
	for d := dir; d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Stat(d); err == nil {
			break
		}
		parents = append(parents, filepath.Dir(d))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // also if dir is a file
		return "", err
	}
	for _, parent := range parents {
		// A directory further up may let us write, and not read. Then we can't flush it.
		if err := flock.SyncDir(parent); err != nil && (parent == parents[0] || !errors.Is(err, fs.ErrPermission)) {
			return "", err
		}
	}
	// Read it now, to find out at once if it is a file, or a directory that we may not
	// read.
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

// create makes an empty record of key at path, unless there is one. Its counter begins
// where the counters of removed records have ended. The file gets its name by a link when
// it is complete, so nobody sees a half-written record.
func (b *backend) create(ctx context.Context, path, key string) error {
	floor, err := b.lockFloor(ctx)
	if err != nil {
		return err
	}
	defer floor.close() // no removal may raise the floor above the new record before it has its name
	if sweepDue(floor, key) {
		b.sweep(floor)
	}
	return b.place(path, key, floor.header.last)
}

// place puts a new record at path, with its counter at last.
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
		err = f.Sync() // before it gets its name, because an empty record would be a damaged one
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil // another process was faster; the caller looks again, and finds that record
}

// newFile makes a file in dir whose name begins with prefix. Everybody who may write to
// dir may write to it. Nobody can guess the name, and put another file there before.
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

// openFile opens a file that exists. Anything but a regular file counts as damage,
// because a symbolic link may lead to somebody else's files.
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
		f.Close() // it may be nil
		return nil, &DamageError{Path: path, Why: "it is not a regular file"}
	}
	return f, err
}

// lockFloor returns the locked record of the directory itself. Its counter is at least as
// high as that of every record that was ever removed.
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
