package file

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/pawlock/pawl/internal/flock"
)

// A presence is a file that this process keeps locked, to show other processes that it is alive. Each
// waiter's entry in a record names that file, so a killed process loses its place in the queue
// immediately.
//
// In doubtful cases a process counts as alive: if its file is missing or unreadable, or if a child
// process has inherited the file lock. If a backend has been garbage collected, its file is closed, so
// its waiters count as dead.
//
// Only waiters are removed when their process dies. Holders are not, because a dead holder's child
// processes may still be working.
type presence struct {
	dir string

	mu   sync.Mutex
	file *os.File // guarded by mu
	left bool     // guarded by mu
}

// name returns the presence file's name, and creates the file on the first call. If that fails, it
// returns "", and this process's waiters keep their places until they expire, even if it dies.
func (p *presence) name() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left {
		return ""
	}
	if p.file == nil {
		f, err := newFile(p.dir, alivePrefix)
		if err != nil {
			return ""
		}
		if ok, err := flock.Try(f, true); !ok || err != nil { // lock the file before any record names it
			f.Close()
			os.Remove(f.Name())
			return ""
		}
		p.file = f
	}
	return filepath.Base(p.file.Name())
}

// leave removes the presence file, and only then unlocks it. An unlocked file would make this process
// look dead.
func (p *presence) leave() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left = true
	if p.file == nil {
		return nil
	}
	err := os.Remove(p.file.Name())
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	err = errors.Join(err, p.file.Close())
	p.file = nil
	return err
}

// dropDead removes the waiters at the front of l's queue whose processes have died.
func (b *backend) dropDead(l *line) {
	for {
		i := firstWaiting(l)
		if i < 0 || !b.dead(l.presence[l.Entries[i].Claim.ID]) {
			return
		}
		l.Entries = append(l.Entries[:i], l.Entries[i+1:]...)
	}
}

func firstWaiting(l *line) int {
	for i := range l.Entries {
		if !l.Entries[i].Held {
			return i
		}
	}
	return -1
}

// dead reports whether the process that owns the presence file called name has died.
func (b *backend) dead(name string) bool {
	if name == "" || name != filepath.Base(name) {
		return false
	}
	f, err := openFile(filepath.Join(b.dir, name), os.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()
	ok, err := flock.Try(f, false)
	return ok && err == nil
}
