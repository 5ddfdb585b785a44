package file

import (
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawlock/pawl/internal/flock"
	"github.com/pawlock/pawl/internal/rule"
)

// A sweep removes the records that have no claims and have not been modified for as long as the
// constant idle. There is no background sweeper. Instead, a caller that creates a record also examines
// one block of directory entries, if sweepDue says so, and the next sweep continues with the next
// block. Even a huge directory therefore delays no caller for long.
//
// The durations idle and sweepEvery are measured against the files' modification times. If the file
// system's clock is wrong, unused records are merely removed later or earlier.
const (
	idle       = 24 * time.Hour
	sweepEvery = time.Second
	sweepKeys  = 8
)

// sweepDue reports whether the caller that creates key's record must also sweep. A sweep is due if
// sweepEvery has passed since the last one. It is also due for one in every sweepKeys keys, so that
// sweeping keeps up with any rate of new records. A sweep examines at least 25 names, so on average at
// least three names are examined for each new record.
//
// The keys that trigger a sweep are chosen by their hash. Counting the new records would not work, because
// a process that creates only one key would never reach sweepKeys.
func sweepDue(floor *recordFile, key string) bool {
	if sha256.Sum256([]byte(key))[0]%sweepKeys == 0 {
		return true
	}
	info, err := floor.f.Stat()
	return err == nil && time.Since(info.ModTime()).Abs() >= sweepEvery
}

// sweep removes the unused records in the next block of directory entries. It first raises the floor,
// at which the token counters of new records start, to the highest counter among the records to
// remove. The caller has locked the floor, so no record can be created with a lower counter in the
// meantime. A file that is skipped because of an error stays until the next pass over the directory.
func (b *backend) sweep(floor *recordFile) {
	now := time.Now()
	var done body
	_ = json.Unmarshal(floor.body, &done) // if a power failure damaged the body, restart at the beginning of the directory
	names, next := namesFrom(b.dir, done.Swept)
	var (
		old  []*recordFile // the records to remove; they stay locked, so that nobody uses them in the meantime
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
	// Sync the raised floor to disk before removing any record. Otherwise a crash could lose the token
	// counters of the removed records.
	h := header{last: last, boot: b.clock.boot, clock: floor.header.clock}
	if floor.commit(h, text, len(old) > 0) != nil {
		return
	}
	for _, r := range old {
		os.Remove(r.path)
	}
}

// unused locks and returns the record at path, if it has nothing worth keeping but its token counter.
// It returns nil otherwise, and also if the record is locked or can't be read.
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

func empty(l *line, now rule.Instant) bool {
	l.Expire(now)
	return len(l.Entries) == 0 && len(l.Notices) == 0
}
