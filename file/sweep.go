package file

import (
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/flock"
)

// A record that has no claims, and that nobody has changed for the time idle, is removed.
// A caller that makes a new record also looks at some hundred names for that, but only
// if sweepDue says so. The next caller goes on from there. So even a full directory
// delays no caller for long. Both times are on the clock of the file system. If that
// clock is wrong, old records stay longer, or go earlier.
const (
	idle       = 24 * time.Hour
	sweepEvery = time.Second
	sweepKeys  = 8
)

// sweepDue reports whether the caller that makes the record of key must sweep. That is so once in
// sweepEvery, and for one of sweepKeys keys. A sweep looks at 25 names or more, so sweeps are three
// times as fast as any clients that make new keys. The hash chooses the keys, because a count would
// miss the processes that make one key each.
func sweepDue(floor *recordFile, key string) bool {
	if sha256.Sum256([]byte(key))[0]%sweepKeys == 0 {
		return true
	}
	info, err := floor.f.Stat()
	return err == nil && time.Since(info.ModTime()).Abs() >= sweepEvery
}

// sweep removes unused records among the next names of the directory. The floor is
// locked, so a new record can't begin to count below a record that is removed here. After
// an error a file stays until the next round.
func (b *backend) sweep(floor *recordFile) {
	now := time.Now()
	var done body
	_ = json.Unmarshal(floor.body, &done) // if the power failed, it begins again
	names, next := namesFrom(b.dir, done.Swept)
	var (
		old  []*recordFile // locked, so that nobody uses them before they are removed
		last = floor.header.last
	)
	for _, name := range names {
		path := filepath.Join(b.dir, name)
		info, err := os.Lstat(path)
		if err != nil || now.Sub(info.ModTime()) < idle {
			continue
		}
		switch key, isRecord := keyOf(name); {
		case isRecord:
			if r, l := b.unused(path, key); r != nil {
				defer r.close()
				old, last = append(old, r), max(last, l.Last)
			}
		case strings.HasPrefix(name, newPrefix), strings.HasPrefix(name, alivePrefix) && b.dead(name):
			os.Remove(path)
		}
	}
	text, err := json.Marshal(body{Swept: next})
	if err != nil {
		return
	}
	// Write the floor to disk before the first record is removed.
	h := header{last: last, boot: b.clock.boot, clock: floor.header.clock}
	if floor.commit(h, text, len(old) > 0) != nil {
		return
	}
	for _, r := range old {
		os.Remove(r.path)
	}
}

// unused returns the locked record at path if only its counter matters. Otherwise, or if
// somebody uses the record, it returns nil.
func (b *backend) unused(path, key string) (*recordFile, *line) {
	f, err := openFile(path, os.O_RDWR)
	if err != nil {
		return nil, nil
	}
	r := &recordFile{f: f, path: path}
	if ok, err := flock.Try(f, true); ok && err == nil && !r.gone() && r.read() == nil {
		if l, now, err := b.line(r, key); err == nil && empty(l, now) {
			return r, l
		}
	}
	r.close()
	return nil, nil
}

func empty(l *line, now driver.Instant) bool {
	l.Expire(now)
	return len(l.Entries) == 0 && len(l.Notices) == 0
}
