package zookeeper

import (
	"encoding/binary"
	"errors"
	"path"
	"sync"

	"github.com/go-zookeeper/zk"
)

// This file lets the create of a new claim and its first reads share a round trip.

// joinAndPeek is join, and also returns a function for a peek that includes the new node.
//
// The reads leave as soon as the create is on the wire, because a server keeps the order of a
// session's requests. They must not leave earlier: the key's one child could then be a holder. If
// the connection breaks between the create and the reads, then either the create fails, or the
// session has seen its answer. No server shows that session an older state.
func (a *attempt) joinAndPeek() (own string, peek func() (*line, error), err error) {
	var early func() (*line, error) // of the last create; on a new key the first one fails
	own, err = a.join(func(dir, stem string, d data) (string, error) {
		read := sync.OnceValues(func() (*line, error) { return a.peek(a.c.Key) })
		if early = read; a.crowd(dir) != nil { // a crowd needs no peek
			return a.create(dir, stem, d)
		}
		defer a.link.pipeline.afterCreate(dir+"/"+stem, func() { read() })()
		made, err := a.create(dir, stem, d)
		if errors.Is(err, zk.ErrNoNode) {
			read() // its answers are right behind, and the next create has reads of its own
		}
		return made, err
	})
	return own, func() (*line, error) {
		l, err := early()
		if n, ok := numberOf(own); err == nil && (!ok || uint64(created(&l.stat)) <= n) {
			return a.peek(a.c.Key) // the create may have been carried out twice, with the reads in between
		}
		return l, err
	}, err
}

// removeLateRepeats looks at the nodes that came between the peek and the grant. One may be from a
// second copy of the create. The grant stands in any case, so after an error the release looks again.
func (a *attempt) removeLateRepeats(l *line) {
	var err error
	if l.unread, _, err = a.conn.Children(l.dir); err == nil {
		_, err = a.removeRepeats(l, &entry{name: path.Base(a.blind)})
	}
	if err != nil {
		a.countNodes(a.c.ID, 1)
	}
}

// A pipeline tells when a create has been written. The client itself tells only of the answer.
type pipeline struct {
	next sync.Map // a func() for each path
}

// afterCreate starts f in a goroutine when the create of path has been written, unless stop comes first.
func (p *pipeline) afterCreate(path string, f func()) (stop func()) {
	p.next.Store(path, f)
	return func() { p.take(path) }
}

// written notes a request that follows the greeting. The greeting itself can look like a create.
func (p *pipeline) written(request []byte) {
	const opCreate, pathAt = 1, headSize + 4
	if len(request) < pathAt || binary.BigEndian.Uint32(request[8:]) != opCreate {
		return
	}
	path := request[pathAt:][:binary.BigEndian.Uint32(request[headSize:])]
	if f := p.take(string(path)); f != nil {
		go f()
	}
}

// take returns the function for path once, and otherwise nil.
func (p *pipeline) take(path string) func() {
	v, _ := p.next.LoadAndDelete(path)
	f, _ := v.(func())
	return f
}
