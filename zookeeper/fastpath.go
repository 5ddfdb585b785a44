package zookeeper

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

// The fast path takes a free key, joins a queue and leaves its head, each in a number of
// requests that does not depend on the length of the queue. In any other case it leaves the
// claim to attempt.step. So it does in a crowd, because only step shares the names of the queue.

// A trail is what this process remembers of a claim from one call to the next.
type claimState struct {
	nodes      int      // how many it may have made for the claim
	own, ahead string   // if the claim waits: its node, and the one right ahead
	blockers   []*entry // of a share, for its next Wait
	urgency    int      // up to urgent; it chooses the gate
}

// trail returns the trail of the claim id, and whether it has one.
func (b *backend) claimState(id string) (claimState, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.states.get(id)
}

// countNodes adds n to the nodes that the claim id may have.
func (b *backend) countNodes(id string, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, _ := b.states.get(id)
	t.nodes += n
	b.states.set(id, t)
}

// stand notes where the claim id waits, and returns its trail as it was.
func (b *backend) setPosition(id, own, ahead string, blockers ...*entry) (claimState, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, known := b.states.get(id)
	b.states.set(id, claimState{t.nodes, own, ahead, blockers, t.urgency})
	return t, known
}

// A claim is overdue when the gate has turned it away so often. It is urgent when it may have room,
// or has just joined a crowd. Each kind has a gate of its own. In a queue that is too long for the
// store most waiters are overdue, and the queue gets shorter only if the urgent ones pass them.
const (
	overdue = 3
	urgent  = overdue + 1
)

// urge adds n to the urgency of the claim id, within 0 and urgent.
func (b *backend) addUrgency(id string, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t, ok := b.states.get(id); ok {
		t.urgency = min(max(t.urgency+n, 0), urgent)
		b.states.set(id, t)
	}
}

// takeBlockers returns the blockers of the claim id, once.
func (b *backend) takeBlockers(id string) []*entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, _ := b.states.get(id)
	if t.blockers != nil {
		b.states.set(id, claimState{t.nodes, t.own, t.ahead, nil, t.urgency})
	}
	return t.blockers
}

// begin is the first step of an attempt.
//
// A claim that does not wait makes its node first only if the attempt before it was granted.
// So a client that polls a taken key changes no node.
func (a *attempt) begin() (g driver.Grant, err error) {
	c := a.c
	switch t, known := a.setPosition(c.ID, "", ""); {
	case c.Grant.Token != 0:
	case a.endReason(c.ID) != "": // its node here has run out, but it may have moved to another session before
	case !known && (c.Queue || a.lastGranted.Load()):
		return a.createBeforeRead()
	case t.own != "" && c.Exclusive() && a.waiterGroup(a.dir(c.Key)) == nil:
		return a.advance(t.own)
	}
	return a.step(true)
}

// arrive makes the node of a new claim before it reads anything. A session reads its own
// writes and all before them, so it needs no sync.
func (a *attempt) createBeforeRead() (g driver.Grant, err error) {
	if a.dialer.sessionTimeout() == 0 { // any answer tells how long the session is
		if _, _, err := a.conn.Exists(a.o.Root); err != nil && !errors.Is(err, zk.ErrNoAuth) {
			return g, orAgain(err)
		}
	}
	if err := cmp.Or(driver.Late(a.ctx), a.checkSession()); err != nil {
		return g, orAgain(err)
	}
	var keyState func() (*line, error)
	if a.earlyNode, keyState, err = a.joinAndRead(); err != nil {
		return g, orAgain(err)
	}
	if a.waiterGroup(a.dir(a.c.Key)) != nil {
		a.addUrgency(a.c.ID, urgent) // it has waited at the gate for arrivals
		return g, errAgain
	}
	l, err := keyState()
	if err == nil {
		err = driver.Late(a.ctx)
	}
	switch {
	case err != nil, l.knows(a.c.ID):
		return g, orAgain(err)
	case l.stat.NumChildren == 1:
		// If that one node is not ours, then ours is gone, and the transaction fails.
		if g, err = a.confirmFirst(l, a.earlyNode); err == nil && l.stat.NumChildren > 1 {
			a.removeLateRepeats(l)
		}
		return g, err
	case a.c.Queue && a.c.Exclusive():
		return a.findPosition(l)
	}
	return g, errAgain
}

// lineUp finds the place of the exclusive claim that has just arrived. It reads only the first
// node: if that is exclusive too, all others wait.
func (a *attempt) findPosition(l *line) (g driver.Grant, err error) {
	own := a.earlyNode
	names, _, err := a.conn.Children(l.dir)
	if err != nil {
		return g, orAgain(err)
	}
	ahead, ok := namesAhead(names, a.c.ID, own)
	if !ok {
		return g, errAgain
	}
	for i, name := range ahead {
		first := &entry{name: name, path: l.dir + "/" + name}
		if err := a.readOnce(first); errors.Is(err, zk.ErrNoNode) {
			continue
		} else if err != nil || !first.claim(l.key).Exclusive() {
			return g, orAgain(err)
		}
		l.entries, l.unread = []*entry{first}, ahead[i+1:]
		a.replaceFirstSeen(l)
		if some, err := a.reap(l, l.entries); some || err != nil || !a.touchWaiter(own) {
			return g, orAgain(err)
		}
		a.setPosition(a.c.ID, own, l.dir+"/"+ahead[len(ahead)-1])
		l.skipped = len(l.unread)
		return g, l.held(1)
	}
	return a.advance(own) // they have gone, or moved to other names
}

// advance confirms a claim that has waited at the node own, if the names show that it is the
// first. Nobody can come in ahead of it.
func (a *attempt) advance(own string) (g driver.Grant, err error) {
	var names []string
	listed := make(chan error, 1)
	go func() {
		var err error
		names, _, err = a.conn.Children(a.dir(a.c.Key))
		listed <- err
	}()
	l, err := a.readKeyState(a.c.Key)
	if err = cmp.Or(err, <-listed, driver.Late(a.ctx)); err != nil && !raced(err) {
		return g, orAgain(err)
	}
	if ahead, ok := namesAhead(names, a.c.ID, own); err != nil || !ok || len(ahead) > 0 {
		return a.step(true)
	}
	return a.confirmFirst(l, own)
}

// confirmFirst confirms the claim at path, which has no node ahead, without reading its node.
// The key's pzxid stands for the node's czxid: it is the same, or that of a later change.
func (a *attempt) confirmFirst(l *line, path string) (g driver.Grant, err error) {
	o := a.kept(path)
	if o == nil || o.data.Token != 0 || !a.touchWaiter(path) {
		return g, errAgain
	}
	a.joined = true
	g, err = a.confirm(l, &entry{data: o.data, path: path, stat: zk.Stat{Czxid: l.stat.Pzxid, Version: o.version}}, a.c)
	if err != nil {
		a.invalidate(path)
		return g, orAgain(err)
	}
	return g, nil
}

// peek reads the node of a key and its record at the same time, and no claims. So the record
// may be the older of the two.
func (b *backend) readKeyState(key string) (*line, error) {
	l := &line{key: key, dir: b.dir(key), now: b.now()}
	recordRead := make(chan error, 1)
	go func() { recordRead <- b.readRecord(l) }()
	err := b.readKey(l)
	err = cmp.Or(err, <-recordRead)
	l.Last = max(l.Last, l.record.Last)
	return l, err
}

// mistaken reports whether arrive has made a node for a claim that was not new. Then the
// claim has ended, or another process has made a node for it.
func (a *attempt) createdInError(l *line) bool {
	i := l.find(a.c.ID)
	return a.earlyNode != "" && (l.knows(a.c.ID) || i >= 0 && l.entries[i].path != a.earlyNode)
}

// namesAhead returns the names ahead of the node at path, in order. It returns false unless
// that is the one node of the claim id, and the names tell the order.
func namesAhead(names []string, id, path string) ([]string, bool) {
	own, prefix := path[strings.LastIndexByte(path, '/')+1:], namePrefix(id)
	list, _ := inOrder(names)
	names = namesOf(list)
	i := slices.Index(names, own)
	if i < 0 || slices.ContainsFunc(names, func(name string) bool { return name != own && strings.HasPrefix(name, prefix) }) {
		return nil, false
	}
	return names[:i], true
}
