package file

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pawlock/pawl/internal/flock"
)

// Nobody writes the record of a period while the period passes. After a reboot, the record alone
// would say that all of it is left. So the file uptimeName says for how long each boot has run at
// least. If that file is missing, old or damaged, claims only end later. So it needs no flush, and
// its errors are ignored.
const (
	noteEvery = time.Second
	maxBoots  = 32
)

// An uptime is the latest time that a backend has noted in one boot.
type uptime struct {
	Boot  string        `json:"boot"`
	Clock time.Duration `json:"clock"`
}

// noteUptimeIfDue calls noteUptime after a request, at most once in noteEvery. The first
// persistent claim of b does not wait for that, because it may have to make the file.
func (b *backend) noteUptimeIfDue(now time.Duration, persistent bool) {
	first := persistent && !b.persisted.Swap(true)
	if first || int64(now) >= b.nextNote.Load() {
		b.nextNote.Store(int64(now + noteEvery))
		b.noteUptime(persistent)
	}
}

// noteUptime writes down for how long this boot has run. It waits for nobody.
func (b *backend) noteUptime(create bool) {
	if b.clock.boot == unknownBoot {
		return
	}
	path := filepath.Join(b.dir, uptimeName)
	f, err := openFile(path, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) && create && b.place(path, "", 0) == nil {
		f, err = openFile(path, os.O_RDWR)
	}
	if err != nil {
		return
	}
	r := &recordFile{f: f, path: path, header: header{at: headerSize}} // that header replaces a damaged one
	defer r.close()
	if locked, _ := flock.Try(f, true); !locked {
		return
	}
	now, err := b.clock.since()
	if err != nil {
		return
	}
	boots := r.boots()
	if i := indexOfBoot(boots, b.clock.boot); i >= 0 {
		boots[i].Clock = max(boots[i].Clock, now)
	} else {
		boots = append(boots, uptime{b.clock.boot, now})
	}
	if text, err := json.Marshal(body{Boots: boots[max(0, len(boots)-maxBoots):]}); err == nil {
		_ = r.commit(header{boot: b.clock.boot}, text, false)
	}
}

// knownUptime returns the time that an earlier boot has reached, and the sum of the times of the
// boots between that one and this one. What is not known counts as 0.
func (b *backend) knownUptime(boot string) (reached, between time.Duration) {
	f, err := openFile(filepath.Join(b.dir, uptimeName), os.O_RDONLY)
	if err != nil {
		return 0, 0
	}
	defer f.Close()
	boots := (&recordFile{f: f}).boots()
	i := indexOfBoot(boots, boot)
	if i < 0 {
		return 0, 0
	}
	for _, u := range boots[i+1:] {
		if u.Boot != b.clock.boot {
			between += u.Clock
		}
	}
	return boots[i].Clock, between
}

// boots reads the boots in r, oldest first. A damaged file has none.
func (r *recordFile) boots() []uptime {
	var b body
	if r.read() != nil || checksum(r.body) != r.header.sum || json.Unmarshal(r.body, &b) != nil {
		return nil
	}
	return b.Boots
}

func indexOfBoot(boots []uptime, boot string) int {
	return slices.IndexFunc(boots, func(u uptime) bool { return u.Boot == boot })
}
