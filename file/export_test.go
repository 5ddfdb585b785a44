package file

import (
	"os"
	"path/filepath"
	"time"

	"github.com/pawlock/pawl/driver"
)

// NewAt is like New, but with the given boot ID and clocks.
func NewAt(dir, boot string, since func() time.Duration, wall func() time.Time) (driver.Backend, error) {
	return open(dir, clock{boot: boot, wall: wall, since: func() (time.Duration, error) { return since(), nil }})
}

// Remove removes the record of key as a sweep does, but regardless of how long it has been idle.
func Remove(b driver.Backend, key string) bool {
	f := b.(*backend)
	r, _ := f.unused(filepath.Join(f.dir, recordName(key)), key)
	if r == nil {
		return false
	}
	defer r.close()
	return os.Remove(r.path) == nil
}

// OnFlush makes b call f to flush a file to disk.
func OnFlush(b driver.Backend, f func(*os.File) error) { b.(*backend).flush = f }

// Unwatch makes the waiters of b poll, without file change notifications.
func Unwatch(b driver.Backend) { b.(*backend).watch = unwatched }

// These are exported for the tests that access the files directly.
var (
	RecordName = recordName
	KeyOf      = keyOf
)

// These are the names of the other files in a lock directory, and the idle time after which a sweep
// removes a file.
const (
	FloorName   = floorName
	NewPrefix   = newPrefix
	AlivePrefix = alivePrefix
	Idle        = idle
)

// UnknownBoot is the boot ID on a system that provides none.
const UnknownBoot = unknownBoot

// Pending returns how many requests of b wait for their turn at key.
func Pending(b driver.Backend, key string) int {
	keyGroups := &b.(*backend).keyGroups
	c := keyGroups.enter(key)
	defer keyGroups.leave(key, c)
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.pending)
}
