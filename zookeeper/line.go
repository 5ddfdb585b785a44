package zookeeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

// meta is what the node of a key has, as JSON.
type meta struct {
	Last   uint64 `json:"last,omitempty"`    // the last token, or the floor it was raised to
	LastID string `json:"last_id,omitempty"` // to whom
}

// data is what the node of a claim says of it, as JSON.
type data struct {
	ID       string         `json:"id"`
	Label    string         `json:"label,omitempty"`
	Weight   int            `json:"weight"`
	Capacity int            `json:"capacity"`
	TTL      time.Duration  `json:"ttl"` // in nanoseconds; of the Keep once it is kept
	Queue    bool           `json:"queue,omitempty"`
	Token    uint64         `json:"token,omitempty"` // not 0: it holds
	More     int            `json:"more,omitempty"`  // tokens of its block after the first
	Since    int64          `json:"since,omitempty"` // when it was granted, in milliseconds on the store's clock
	Kept     bool           `json:"kept,omitempty"`
	Notice   *driver.Notice `json:"notice,omitempty"` // it was asked back
	Place    int64          `json:"place,omitempty"`  // the czxid of its first node, if it has moved
}

// last returns the last token of the block.
func (d data) last() uint64 { return d.Token + uint64(d.More) }

// units returns what the claim takes for the others.
func (d data) units() int { return driver.Claim{Weight: d.Weight, Capacity: d.Capacity}.Units() }

// An entry is a node in the queue.
type entry struct {
	data
	name, path string
	foreign    bool // another program's: exclusive
	stat       zk.Stat
	read       time.Time // after the answer that told this
}

// A line is the state of one key as a server told it.
type line struct {
	meta
	key, dir  string
	stat      zk.Stat // of the key's node
	entries   []*entry
	unread    []string // the names of nodes that were left out
	vanished  []string // the names of nodes that were listed, and gone when they were read
	skipped   int      // how many of those wait ahead of the claim
	record    record
	now       time.Time     // the store's clock, as far as we know it
	only      string        // not "": the claim whose nodes alone were read
	requester *driver.Claim // not nil: the claim that wants room, see glance
	fullRead  bool          // all nodes ahead of that claim are read
	shared    bool          // the names are from the listing of a crowd, and unread is empty
	someGone  bool          // that listing has names whose nodes are gone, so memory does not prove that a node exists
}

// asked is what c asks for, as a claim that has not moved.
func asked(c driver.Claim) data {
	return data{ID: c.ID, Label: c.Label, Weight: c.Weight, Capacity: c.Capacity, TTL: c.TTL, Queue: c.Queue}
}

// asked is what c, whose node e is, asks for in the place that it has.
func (e *entry) asked(c driver.Claim) data {
	d := asked(c)
	d.Place = e.Place
	return d
}

// place is where e stands in the queue. The sequence numbers tell the same, but for two
// claims of one number: a server's counter stays at its end when it gets there.
func (e *entry) place() int64 {
	if e.Place != 0 {
		return e.Place
	}
	return e.stat.Czxid
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // strings and numbers always can be
	}
	return b
}

// look reads the line of key. With sync it shows all that was done before the call.
func (b *backend) readLine(key string, sync bool) (*line, error) {
	if sync {
		if err := b.catchUp(); err != nil {
			return nil, err
		}
	}
	return b.readWithRetries(&line{key: key, dir: b.dir(key)})
}

// catchUp returns when our server has all that was done before the call.
//
// ZooKeeper's sync does not promise that, because the leader answers it alone. A leader that is
// cut off goes on for syncLimit ticks, while the others may have elected a new one. A transaction
// needs a majority, even one that only checks, and even if the check fails.
func (b *backend) catchUp() error {
	res, err := b.conn.Multi(&zk.CheckVersionRequest{Path: b.o.Root, Version: -1})
	if err = failed(res, err); errors.Is(err, zk.ErrNoNode) || errors.Is(err, zk.ErrNoAuth) {
		return nil
	}
	return err
}

// syncWithLeader is catchUp without a transaction, for a read that decides nothing.
func (b *backend) syncWithLeader() error {
	if _, err := b.conn.Sync(b.o.Root); !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	return nil
}

// glance is look for those who want room: it reads only the front of the queue, and
// not what this process has written itself.
func (b *backend) readAhead(ctx context.Context, c driver.Claim, sync, fullRead bool) (*line, error) {
	entrance := &b.gate
	t, _ := b.claimState(c.ID)
	switch t.urgency {
	case overdue:
		entrance = &b.overdueGate
	case urgent:
		entrance = &b.urgentGate
	}
	leave, err := entrance.Enter(ctx, c.Key)
	if err != nil {
		if t.urgency < overdue {
			b.addUrgency(c.ID, 1)
		}
		return nil, err
	}
	defer leave()
	switch {
	case sync && c.Queue && c.Grant.Token == 0: // if it reads an older state, it waits for the newer one
		err = b.syncWithLeader()
	case sync:
		err = b.catchUp()
	}
	if err != nil {
		return nil, err
	}
	return b.readWithRetries(&line{key: c.Key, dir: b.dir(c.Key), requester: &c, fullRead: fullRead})
}

func (b *backend) readWithRetries(l *line) (*line, error) {
	for range 5 { // a node that vanishes between two reads may have moved
		if whole, err := b.read(l); err != nil {
			return nil, err
		} else if whole {
			break
		}
	}
	if l.shared {
		l.now = b.now()
		b.updateFirstSeen(l.key, l.entries)
	} else {
		b.replaceFirstSeen(l)
	}
	return l, nil
}

// lookFor reads of key's line the nodes of id alone, which tell themselves by their
// names. With many in the queue it would take long to read them all. If one vanishes
// meanwhile it may have moved, and the error is zk.ErrNoNode.
func (b *backend) readOwnNodes(key, id string) (*line, error) {
	if err := b.catchUp(); err != nil {
		return nil, err
	}
	l := &line{key: key, dir: b.dir(key), only: id, now: b.now()}
	whole, err := b.read(l)
	if err == nil && !whole {
		err = zk.ErrNoNode
	}
	return l, err
}

// missed reports whether the claim id is not in l only because its node vanished while l was
// read. The claim may have moved to another session, so l does not show that it has ended.
func (l *line) missed(id string) bool {
	return slices.ContainsFunc(l.vanished, func(name string) bool { return ofClaim(name, id) }) && l.find(id) < 0
}

// overwritten reports whether another program has written a node of the claim id. The claim would
// never find a further node behind that one.
func (l *line) overwritten(id string) bool {
	return slices.ContainsFunc(l.entries, func(e *entry) bool { return e.foreign && ofClaim(e.name, id) })
}

// read reads l, and reports whether nothing vanished meanwhile. The key's node is
// read before what is below it: whoever confirms or moves after that changes its
// version.
func (b *backend) read(l *line) (whole bool, err error) {
	l.meta, l.stat, l.entries, l.unread, l.vanished, l.skipped, l.shared, l.someGone = meta{}, zk.Stat{}, nil, nil, nil, 0, false, false
	err = b.readKey(l)
	gone := errors.Is(err, zk.ErrNoNode)
	if err != nil && !gone {
		return false, err
	}
	var (
		names []string
		f     *front
	)
	if !gone {
		if names, f, err = b.list(l); err != nil && !errors.Is(err, zk.ErrNoNode) {
			return false, err
		}
	}
	recordRead := make(chan error, 1)
	go func() { recordRead <- b.readRecord(l) }()
	whole, err = b.readQueue(l, names, f)
	err = cmp.Or(err, <-recordRead)
	l.Last = max(l.Last, l.record.Last)
	for _, e := range l.entries {
		if e.vanished() {
			l.vanished = append(l.vanished, e.name)
		}
	}
	l.entries = slices.DeleteFunc(l.entries, (*entry).vanished)
	slices.SortFunc(l.entries, func(x, y *entry) int { return cmp.Compare(x.place(), y.place()) })
	return whole, err
}

// readQueue reads a key's child nodes into l.entries. names and f are the results of list. If f is
// not nil, it reads only the front of the queue. Otherwise it reads the nodes of the claim l.only, or
// all nodes if that is empty. whole is false if a required node was deleted before it was read.
func (b *backend) readQueue(l *line, names []string, f *front) (whole bool, err error) {
	if f != nil {
		l.someGone = l.shared && f.surplus(&l.stat) > 0
		whole, err = b.readFront(l, f)
		if l.unread = unread(l, names); l.shared {
			l.skipped = max(l.skipped-f.surplus(&l.stat), 0) // some of them may have left
		}
		return whole, err
	}
	prefix := ""
	if l.only != "" {
		prefix = namePrefix(l.only)
	}
	read, err := b.readNodes(l, slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) || !sequential(name) }))
	return !slices.ContainsFunc(read, (*entry).vanished), err
}

// readNodes reads nodes at the same time. It adds an entry for each name to l, and returns those.
func (b *backend) readNodes(l *line, names []string) ([]*entry, error) {
	var (
		all     sync.WaitGroup
		entries = make([]*entry, len(names))
		errs    = make([]error, len(names))
		places  = make(chan struct{}, 32)
	)
	read, useCache := b.readEntry, l.requester != nil && !l.someGone
	if useCache {
		read = b.readOnce
	}
	for i, name := range names {
		entries[i] = &entry{name: name, path: l.dir + "/" + name}
		if useCache && b.fillFromCache(entries[i]) {
			continue
		}
		places <- struct{}{}
		all.Go(func() {
			if err := read(entries[i]); !errors.Is(err, zk.ErrNoNode) {
				errs[i] = err
			}
			<-places
		})
	}
	all.Wait()
	l.entries = append(l.entries, entries...)
	return entries, cmp.Or(errs...)
}

// vanished reports whether the node was listed, and gone when it was read.
func (e *entry) vanished() bool { return e.read.IsZero() }

func (b *backend) readKey(l *line) error {
	raw, st, err := b.conn.Get(l.dir)
	if err != nil {
		return err
	}
	l.stat = *st
	json.Unmarshal(raw, &l.meta) // data of another program counts as empty
	return nil
}

func (b *backend) readEntry(e *entry) error {
	raw, st, err := b.conn.Get(e.path)
	if err != nil {
		return err
	}
	e.set(raw, st)
	return nil
}

func (e *entry) set(raw []byte, st *zk.Stat) {
	e.stat, e.read, e.data = *st, time.Now(), data{}
	if json.Unmarshal(raw, &e.data) != nil || e.ID == "" || e.Weight < 1 || e.Capacity < e.Weight || e.TTL <= 0 || !ofClaim(e.name, e.ID) {
		e.data = data{ID: e.name, Weight: driver.Unlimited, Capacity: driver.Unlimited, Queue: true}
		e.foreign = true
	}
}

func (l *line) find(id string) int {
	return slices.IndexFunc(l.entries, func(e *entry) bool { return e.ID == id })
}

func (e *entry) claim(key string) driver.Claim {
	return driver.Claim{Key: key, ID: e.ID, Label: e.Label, Weight: e.Weight, Capacity: e.Capacity, TTL: e.TTL}
}

// room asks the one rule whether c, at place i, may hold. A claim that has not confirmed
// blocks those behind it, also where there is room for all: so grants come in order of
// creation. The rest of driver.Line is of no use here: it drops claims by their time,
// and a foreign holder has none.
func (l *line) room(i int, c driver.Claim) bool {
	var ahead driver.Line
	for _, e := range l.entries[:i] {
		ahead.Entries = append(ahead.Entries, driver.Entry{Claim: e.claim(l.key), Held: e.Token != 0, Expires: 1})
		if e.Token == 0 {
			break // nobody behind it has room
		}
	}
	return ahead.Ready(c, driver.Instant{})
}

// passing returns the claim ahead of place i that has not confirmed and either
// may, or will not stay in the queue: it is soon gone, or holds. Nil if there is none, or if
// the holders leave c no room anyway.
func (l *line) transientWaiter(i int, c driver.Claim) *entry {
	for j, e := range l.entries[:i] {
		if e.Token == 0 {
			if !e.foreign && l.room(j, c) && (!e.Queue || l.room(j, e.claim(l.key))) {
				return e
			}
			return nil
		}
	}
	return nil
}

// holds reports whether e, at place i, holds. A foreign claim does when it is first.
func (l *line) holds(i int) bool { return l.entries[i].Token != 0 || l.entries[i].foreign && i == 0 }

// held says what is in the way of a claim at place i, or of one behind all if i
// is negative.
func (l *line) held(i int) *driver.HeldError {
	h := &driver.HeldError{Last: l.Last, Now: l.now, Left: -1}
	ahead := l.entries
	if i >= 0 {
		ahead = l.entries[:i]
		h.Place = 1 + l.skipped
	}
	in := 0
	for j := range ahead {
		if l.holds(j) {
			in = j
		} else if i >= 0 {
			h.Place++
		}
	}
	if len(ahead) > 0 {
		h.Holder = l.holder(in)
		h.Left = h.Holder.Left
	}
	return h
}

// holder is place i as others see it. How much is left is reckoned from the time
// of its last renewal on the store's clock.
func (l *line) holder(i int) driver.Holder {
	e := l.entries[i]
	h := driver.Holder{Claim: e.claim(l.key), Held: l.holds(i), Done: e.Kept, Foreign: e.foreign, Left: -1}
	since := e.stat.Ctime
	if e.Token != 0 {
		h.Grant = driver.Grant{Token: e.Token, Block: 1 + e.More, TTL: e.TTL, Holder: e.ID, Ref: e.path}
		since = e.Since
	}
	h.Age = max(0, l.now.Sub(time.UnixMilli(since)))
	if !e.foreign {
		h.Left = min(e.TTL, max(time.Millisecond, e.TTL-l.now.Sub(time.UnixMilli(e.stat.Mtime))))
	}
	return h
}

func (l *line) inspect(limit int) driver.State {
	s := driver.State{Last: l.Last}
	for _, held := range []bool{true, false} {
		for i := range l.entries {
			if l.holds(i) != held {
				continue
			}
			if !held {
				s.Waiting++
			}
			if len(s.Holders) < limit {
				s.Holders = append(s.Holders, l.holder(i))
			}
		}
	}
	for _, n := range l.record.Notices {
		s.Notices = append(s.Notices, n.Notice)
	}
	for _, e := range l.entries {
		if e.Notice != nil {
			s.Notices = append(s.Notices, *e.Notice)
		}
	}
	slices.SortStableFunc(s.Notices, func(x, y driver.Notice) int { return x.At.Compare(y.At) })
	return s
}
