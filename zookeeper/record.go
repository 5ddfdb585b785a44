package zookeeper

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

// A record is the data of a key that must outlive its node. The node is a container,
// which the store deletes when it is empty. Few keys need a record.
// Some had a claim that was ended by force in the last hour. Others have a last token
// above the store's zxid, because of a block or a floor.
type record struct {
	Last    uint64       `json:"last,omitempty"`
	Notices []leftNotice `json:"notices,omitempty"` // of claims ended by force, oldest first
	stat    *zk.Stat     // nil: there is none
}

type leftNotice struct {
	ID     string        `json:"id"`
	Notice driver.Notice `json:"notice"`
}

// recall reads the record of l's key.
func (b *backend) readRecord(l *line) error {
	l.record = record{}
	raw, st, err := b.conn.Get(b.recordPath(l.key))
	if errors.Is(err, zk.ErrNoNode) {
		return nil
	} else if err != nil {
		return err
	}
	json.Unmarshal(raw, &l.record)
	l.record.stat = st
	return nil
}

// remember returns the operations of a transaction that make r the record of
// key, which was old. Afterwards the record has its anchor.
func (b *backend) recordOps(key string, old, r record) []any {
	var anchor any = &zk.CreateRequest{Path: b.anchor(key), Acl: b.acl()}
	if old.stat == nil {
		return []any{&zk.CreateRequest{Path: b.recordPath(key), Data: encode(r), Acl: b.acl()}, anchor}
	}
	if old.stat.NumChildren > 0 {
		anchor = &zk.CheckVersionRequest{Path: b.anchor(key), Version: -1}
	}
	return []any{&zk.SetDataRequest{Path: b.recordPath(key), Data: encode(r), Version: old.stat.Version}, anchor}
}

// with returns r with n for id, without notices that are too old or too many.
func (r record) with(id string, n driver.Notice) record {
	r.Notices = slices.DeleteFunc(slices.Clone(r.Notices), func(o leftNotice) bool {
		return o.ID == id || n.At.Sub(o.Notice.At) > driver.Linger
	})
	r.Notices = append(r.Notices, leftNotice{id, n})
	if d := len(r.Notices) - driver.MaxNotices; d > 0 {
		r.Notices = r.Notices[d:]
	}
	return r
}

func (r record) notice(id string) *driver.Notice {
	for i := range r.Notices {
		if r.Notices[i].ID == id {
			n := r.Notices[i].Notice
			return &n
		}
	}
	return nil
}

// makeParents makes the nodes above path, but not path.
func (b *backend) makeParents(path string) error {
	for i := 1; i < len(path); i++ {
		if path[i] != '/' {
			continue
		}
		if _, err := b.conn.Create(path[:i], nil, 0, b.acl()); err != nil && !errors.Is(err, zk.ErrNodeExists) {
			// A user may have rights in the chroot, and none above it.
			if there, _, e := b.conn.Exists(path[:i]); e != nil || !there {
				return err
			}
		}
	}
	return nil
}

// makeDir makes the node of a key: a container, which the store drops when it
// has been empty for a while.
func (b *backend) makeDir(dir string) error {
	err := b.createDir(dir)
	if errors.Is(err, zk.ErrNoNode) {
		if err = b.makeParents(dir); err == nil {
			err = b.createDir(dir)
		}
	}
	return err
}

func (b *backend) createDir(dir string) error {
	_, err := b.conn.CreateContainer(dir, nil, zk.FlagContainer, b.acl())
	if err == nil {
		b.madeDir(dir)
	}
	if errors.Is(err, zk.ErrNodeExists) {
		return nil
	}
	return err
}

// released is how a claim ended that was given back. Claims that were lost have a reason of
// driver.LostError.
const released = "released"

// bury remembers how the claim id ended.
func (b *backend) recordEnd(id, how string) {
	b.pool.mu.Lock()
	defer b.pool.mu.Unlock()
	b.pool.ended.Set(id, how)
}

// buried returns how id ended if this process has seen to it, or "".
func (b *backend) endReason(id string) string {
	b.pool.mu.Lock()
	defer b.pool.mu.Unlock()
	how, _ := b.pool.ended.Get(id)
	return how
}

// knows reports whether the key remembers a grant to id: the last, or one ended by force.
func (l *line) knows(id string) bool { return l.LastID == id || l.record.notice(id) != nil }

// lost says why id does not hold.
func (l *line) lost(id string) *driver.LostError {
	if n := l.record.notice(id); n != nil {
		return &driver.LostError{Reason: driver.Forced, Notice: n}
	}
	for i, e := range l.entries {
		if l.holds(i) && e.ID != id && e.claim(l.key).Exclusive() {
			return &driver.LostError{Reason: driver.Stolen}
		}
	}
	return &driver.LostError{Reason: driver.Expired}
}

// failed returns the error of the operation that made a transaction fail.
func failed(res []zk.MultiResponse, err error) error {
	for _, r := range res {
		for _, known := range []error{zk.ErrBadVersion, zk.ErrNoNode, zk.ErrNodeExists, zk.ErrNotEmpty, zk.ErrNoAuth} {
			if errors.Is(r.Error, known) {
				return known
			}
		}
	}
	return err
}

// raced reports an error by which somebody else was faster, or errAgain.
func raced(err error) bool {
	return errors.Is(err, errAgain) || errors.Is(err, zk.ErrBadVersion) || errors.Is(err, zk.ErrNoNode) || errors.Is(err, zk.ErrNodeExists)
}
