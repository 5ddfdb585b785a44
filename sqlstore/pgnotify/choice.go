package pgnotify

import (
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/sqlcheck"
)

// A choice decides which server of a URL has the locks. It has no clock, and does no I/O.
//
// Two servers that take writes would each grant the same lock. So all new clients choose by the
// order of the hosts, a client stays with its server, and it uses neither if it sees two.
type choice struct {
	mu      sync.Mutex
	current *writer // nil in a new client; guarded by mu
	split   *split  // nil unless two servers take writes; guarded by mu
}

// A writer is a server, and the address that has led to it.
type writer struct {
	server
	address
	host int // its index in the URL
}

// A split is two servers that have taken writes in the same round.
type split struct {
	both [2]writer
	err  error
}

// A round asks the addresses of the hosts for one connection each.
type round struct {
	answers []answer // by host, and then by address. A host has one until its name is looked up
	split   *split   // that was known when the round began
	slow    bool     // the current host has had its head start
	waited  bool     // the other hosts have had their time since the first writer answered
}

// An answer has a connection to a writer, or an error, or neither while the host is pending.
type answer struct {
	writer
	conn sqldriver.Conn
	err  error

	lookedUp, asked bool
}

func (a answer) writes() bool  { return a.conn != nil }
func (a answer) pending() bool { return a.conn == nil && a.err == nil }
func (a answer) reads() bool   { return errors.Is(a.err, pgconn.ErrReadOnlyConnection) }

func (a answer) timedOut() bool {
	e, ok := errors.AsType[net.Error](a.err)
	return ok && e.Timeout() && !a.reads()
}

// rejects reports whether a server runs there, but has no connection left or refuses the login.
// It may well grant locks to other clients.
func (a answer) rejects() bool {
	pooler := hasCode(a.err, "08P01") && // PgBouncer has this code for all of its errors
		(strings.Contains(a.err.Error(), "no more connections") || strings.Contains(a.err.Error(), "authentication failed"))
	return (pooler || hasCode(a.err, "28", "3D000", "42501", "53300")) && !a.reads()
}

// mayServeOthers reports whether the host has failed in a way that leaves the open connections of
// other clients at work. libpq too stops at each error of a server, unless that starts or shuts down.
// Poolers use the other codes here when their server is gone.
func (a answer) mayServeOthers() bool {
	_, ours := errors.AsType[clientError](a.err)
	_, told := errors.AsType[*pgconn.PgError](a.err)
	return a.rejects() || !a.reads() && (ours || told && !hasCode(a.err, "57P", "08", "58000", "XX000"))
}

// index returns that of the answer from the address of w. If the name has lost that address, the
// answer of its host that is nearest to a writer stands in.
func (r *round) index(w writer) int {
	same := func(a answer) bool { return a.ip == w.ip }
	for _, fits := range []func(answer) bool{same, answer.writes, answer.pending, answer.mayServeOthers, answer.timedOut} {
		if i := slices.IndexFunc(r.answers, func(a answer) bool { return a.host == w.host && fits(a) }); i >= 0 {
			return i
		}
	}
	return slices.IndexFunc(r.answers, func(a answer) bool { return a.host == w.host })
}

// before returns the answers that come before w. pg_hba.conf may admit a user at only one address
// of localhost, so that refusal is no sign of another server.
func (r *round) before(w writer) []answer {
	return slices.DeleteFunc(slices.Clone(r.answers[:r.index(w)]), func(a answer) bool {
		return a.host == w.host && a.local() && w.local() && hasCode(a.err, "28000")
	})
}

// yields reports whether the answer i is that of ::1, and has to wait for that of 127.0.0.1. Both
// mostly lead to one server. If ::1 took its last free connection, the first address would be full,
// and a new client does not pass over a full server.
func (r *round) yields(i int) bool {
	if i == 0 || r.slow {
		return false
	}
	a, earlier := r.answers[i], r.answers[i-1]
	return a.host == earlier.host && a.local() && earlier.local() && earlier.asked && earlier.pending()
}

// unheard reports whether the doctor should warn of a. A server need not listen at each address of its name.
func (r *round) unheard(a answer) bool {
	told := func(b answer) bool { return b.host == a.host && (b.writes() || b.reads()) }
	return !told(a) && (a.pending() || a.timedOut() || a.mayServeOthers() || !slices.ContainsFunc(r.answers, told))
}

var (
	errPending  = errors.New("a host has yet to answer")
	errNoWriter = errors.New("no host can be used")
)

func (c *choice) state() (*writer, *split) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.split
}

// allows reports whether a connection to s may be used again.
func (c *choice) allows(s server) bool {
	current, split := c.state()
	return split == nil && current != nil && current.is(s)
}

// compare notes a split if a leads to another server than an earlier answer of r.
func (c *choice) compare(r *round, a answer) {
	i := slices.IndexFunc(r.answers, func(b answer) bool { return a.writes() && b.writes() && !a.is(b.server) })
	if i < 0 {
		return
	}
	one, two := r.answers[i].writer, a.writer
	if i > r.index(two) {
		one, two = two, one
	}
	cure := "name only one primary and its standbys"
	switch {
	case one.succeeds(two.server):
		cure = "stop the former primary, " + two.name
	case two.succeeds(one.server):
		cure = "stop the former primary, " + one.name
	case one.started == one.name || two.started == two.name:
		cure += "; if they are one server, let the user execute pg_postmaster_start_time()"
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// A client that was at work waits for the end of a failover.
	final := c.current == nil || one.unrelated(two.server)
	c.split = &split{[2]writer{one, two}, refusal(final, "%s and %s would each grant the same lock: %s", one.name, two.name, cure)}
}

// decide returns the index of the answer whose connection to use, and makes its server the current one. It
// returns errPending if r has to go on.
func (c *choice) decide(r *round) (host int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.split != nil && c.split != r.split {
		return 0, c.split.err // only a later round can show that it is over
	}
	if host = slices.IndexFunc(r.answers, answer.writes); host < 0 {
		if slices.ContainsFunc(r.answers, answer.pending) {
			return 0, errPending
		}
		return 0, errNoWriter
	}
	w := r.answers[host].writer
	if err := r.endsSplit(c.split, w); err != nil {
		return 0, err
	}
	if c.current == nil {
		err = r.mayBegin(w)
	} else {
		err = r.mayMove(*c.current, w)
	}
	if err == nil {
		c.current, c.split = &w, nil
	}
	return host, err
}

// endsSplit returns nil if w is the only writer left. A server that is silent may still grant
// locks to others, so only its successor replaces it.
func (r *round) endsSplit(s *split, w writer) error {
	if s == nil {
		return nil
	}
	for _, other := range s.both {
		switch a := r.answers[r.index(other)]; {
		case other.is(w.server):
		case a.pending():
			return errPending
		case a.rejects(), (a.timedOut() || a.mayServeOthers()) && !w.succeeds(other.server):
			return s.err
		}
	}
	return nil
}

// mayBegin returns nil if a new client may use w: each host before it is down or only reads.
func (r *round) mayBegin(w writer) error {
	switch before := r.before(w); {
	case slices.ContainsFunc(before, answer.mayServeOthers):
		return errNoWriter
	case slices.ContainsFunc(before, answer.pending):
		return errPending
	case !r.waited && slices.ContainsFunc(r.answers, answer.pending):
		return errPending
	}
	return nil
}

// mayMove returns nil if a client whose locks are on current may use w.
func (r *round) mayMove(current, w writer) error {
	switch a := r.answers[r.index(current)]; {
	case w.is(current.server):
		return nil
	case a.writes() && w.lacksLocksOf(current.server): // the operator has replaced the server
		return r.mayBegin(w)
	case w.succeeds(current.server) && r.slow:
		return nil
	case a.pending():
		return errPending
	case w.lacksLocksOf(current.server):
		return refusal(false, "the locks are on %s, which takes no writes now, and %s is not its successor: bring %[1]s back, or correct the URL and restart all clients", current.name, w.name)
	case a.rejects(), a.mayServeOthers() && !w.succeeds(current.server):
		return errNoWriter
	}
	return nil // a restart, also on another host with the same disk, or a server that tells too little
}

func refusal(final bool, format string, args ...any) error {
	err := fmt.Errorf("%w: %s", sqlcheck.ErrTwoServers, fmt.Sprintf(format, args...))
	if final {
		return fmt.Errorf("%w: %w", driver.ErrUnsupported, err)
	}
	return err
}
