package zookeeper

import (
	"encoding/binary"
	"errors"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/go-zookeeper/zk"
)

// This file lets the create of a new claim and its first reads share a round trip.

// joinAndPeek is join, and also returns a function for a peek that includes the new node.
//
// The reads leave as soon as the create is on the wire, because a server keeps the order of a
// session's requests. They must not leave earlier: the key's one child could then be a holder. If
// the connection breaks between the create and the reads, then either the create fails, or the
// session has seen its answer. No server shows that session an older state.
//
// If the create was carried out twice, the reads may be from between the two copies. Their content
// can't show that, because a key that is made anew counts its versions and children from 0. So
// the reads count only if the wire has seen nothing out of order.
func (a *attempt) joinAndRead() (own string, keyState func() (*line, error), err error) {
	var early func() (*line, error) // of the last create; on a new key the first one fails
	disorders := a.dialer.pipeline.disorders.Load()
	own, err = a.join(func(dir, stem string, d data) (string, error) {
		read := sync.OnceValues(func() (*line, error) { return a.readKeyState(a.c.Key) })
		if early = read; a.waiterGroup(dir) != nil { // a crowd needs no peek
			return a.create(dir, stem, d)
		}
		defer a.dialer.pipeline.afterCreate(dir+"/"+stem, func() { read() })()
		made, err := a.create(dir, stem, d)
		if errors.Is(err, zk.ErrNoNode) {
			read() // its answers are right behind, and the next create has reads of its own
		}
		return made, err
	})
	return own, func() (*line, error) {
		l, err := early()
		if a.dialer.pipeline.disorders.Load() != disorders {
			// The client reconnects with the zxid of its last answer, which may be older than the node.
			if err := a.catchUp(); err != nil {
				return nil, err
			}
			return a.readKeyState(a.c.Key)
		}
		return l, err
	}, err
}

// removeLateRepeats looks at the nodes that came between the peek and the grant. One may be from a
// second copy of the create. The grant stands in any case, so after an error the release looks again.
func (a *attempt) removeLateRepeats(l *line) {
	var err error
	if l.unread, _, err = a.conn.Children(l.dir); err == nil {
		_, err = a.removeRepeats(l, &entry{name: path.Base(a.earlyNode)})
	}
	if err != nil {
		a.countNodes(a.c.ID, 1)
	}
}

// A pipeline tells when a create has been written. The client itself tells only of the answer.
type pipeline struct {
	disorders atomic.Uint64 // creates that were written twice, and answers out of order

	mu   sync.Mutex
	next map[string]func() // by path; nil once the create was written. Guarded by mu
}

// afterCreate starts f in a goroutine when the create of path has been written, unless stop comes first.
func (p *pipeline) afterCreate(path string, f func()) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil {
		p.next = make(map[string]func())
	}
	p.next[path] = f
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.next, path)
	}
}

// take notes a request that is about to be written, and returns what to start behind it, or nil.
// The request must follow the greeting, because the greeting itself can look like a create.
func (p *pipeline) take(request []byte) func() {
	const opCreate, pathAt = 1, headSize + 4
	if len(request) < pathAt || binary.BigEndian.Uint32(request[8:]) != opCreate {
		return nil
	}
	path := string(request[pathAt:][:binary.BigEndian.Uint32(request[headSize:])])
	p.mu.Lock()
	defer p.mu.Unlock()
	f, ok := p.next[path]
	if f != nil {
		p.next[path] = nil
	} else if ok {
		p.disorders.Add(1)
	}
	return f
}

// An order checks that a connection answers its requests in order, each from a state that is no
// older than the one before.
type order struct {
	xids []uint32 // of the requests without an answer
	zxid int64    // the highest in an answer
}

func (o *order) sent(request []byte) { o.xids = append(o.xids, binary.BigEndian.Uint32(request[4:])) }

// answered reports whether the answer that begins with head is in order.
func (o *order) answered(head []byte) bool {
	i := slices.Index(o.xids, binary.BigEndian.Uint32(head[4:]))
	if i == 0 {
		o.xids = o.xids[1:]
	} else if i > 0 {
		o.xids = slices.Delete(o.xids, i, i+1)
	}
	zxid := int64(binary.BigEndian.Uint64(head[8:]))
	older := zxid > 0 && zxid < o.zxid // the answer to a login has no zxid
	o.zxid = max(o.zxid, zxid)
	return i == 0 && !older
}
