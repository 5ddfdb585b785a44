package pgnotify

import (
	"cmp"
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/internal/sqlcheck"
)

const (
	headStart  = 200 * time.Millisecond // of the current host, before the others are asked too
	otherHosts = 750 * time.Millisecond // for which a new client that has a writer waits for a second one
	everyHost  = 5 * time.Second        // the same for the doctor
	askAgain   = 5 * time.Second        // between two rounds that only look for a second writer
)

// hosts connect to the one of several servers that has the locks.
type hosts struct {
	each    []host
	standby sqldriver.Connector // nil unless the URL accepts one
	login   string              // for errors
	limit   time.Duration       // of a round
	choice  choice

	plain   sqldriver.Connector // nil unless there is only one host; it asks the server nothing
	several atomic.Bool         // that host has had several addresses, so plain is out of use

	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	watching sync.Once
}

type host struct {
	name   string
	lookup func(context.Context) []address
	dial   func(context.Context, address) (sqldriver.Conn, server, error) // fails if the server only reads
}

// connector returns the connector of c, whatever the number of its hosts. target is the
// parameter target_session_attrs. passOver, unless 0, is the time to connect for each of several addresses.
func connector(c *pgx.ConnConfig, target string, passOver time.Duration, option stdlib.OptionOpenDB) sqldriver.Connector {
	passOver = cmp.Or(passOver, c.ConnectTimeout)
	h := &hosts{login: fmt.Sprintf("user=%s database=%s", c.User, c.Database), limit: passOver + time.Minute}
	reuse := stdlib.OptionResetSession(func(_ context.Context, conn *pgx.Conn) error {
		if h.chooses() && !h.choice.allows(serverOf(conn.PgConn())) {
			return sqldriver.ErrBadConn
		}
		return nil
	})
	// A host has one entry for each way to connect that sslmode allows.
	ways := append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
	for len(ways) > 0 {
		way := ways[0]
		n := slices.IndexFunc(ways, func(w *pgconn.FallbackConfig) bool { return w.Host != way.Host || w.Port != way.Port })
		if n < 0 {
			n = len(ways)
		}
		one := *c
		one.ConnectTimeout = passOver
		one.Host, one.Port, one.TLSConfig, one.Fallbacks = way.Host, way.Port, way.TLSConfig, ways[1:n]
		h.each, ways = append(h.each, newHost(one, option, reuse)), ways[n:]
	}
	all := *c
	if len(h.each) == 1 {
		one := *c
		one.LookupFunc = chosenAddress
		h.plain = stdlib.GetConnector(one, option, reuse)
	} else {
		all.ConnectTimeout = passOver
	}
	if target == "standby" || target == "read-only" {
		return stdlib.GetConnector(all, option)
	}
	if target != "read-write" && target != "primary" {
		all.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadOnly
		h.standby = stdlib.GetConnector(all, option, reuse)
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h
}

// chooses reports whether there may be more than one server.
func (h *hosts) chooses() bool { return h.plain == nil || h.several.Load() }

func newHost(c pgx.ConnConfig, options ...stdlib.OptionOpenDB) host {
	_, name := pgconn.NetworkAddress(c.Host, c.Port)
	named := c.Config
	lookup := func(ctx context.Context) []address { return addresses(ctx, &named) }
	c.ValidateConnect, c.LookupFunc = identify(name), chosenAddress
	connector := stdlib.GetConnector(c, options...)
	return host{name, lookup, func(ctx context.Context, a address) (sqldriver.Conn, server, error) {
		conn, err := connector.Connect(withAddress(ctx, a))
		if err != nil {
			return nil, server{}, dialError(&c, err)
		}
		return conn, serverOf(conn.(*stdlib.Conn).Conn().PgConn()), nil
	}}
}

// A clientError says that this client could not ask a host, or would not accept its server.
type clientError struct{ error }

func (e clientError) Unwrap() error { return e.error }

// dialError returns err without the login, and marks a clientError. pgx has no types for those.
func dialError(c *pgx.ConnConfig, err error) error {
	connect, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok {
		return clientError{err} // the password could not be read
	}
	err = connect.Unwrap()
	signs := []string{"require_auth", "channel binding", "sslcertmode"}
	plain := func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil }
	if c.TLSConfig != nil && !slices.ContainsFunc(c.Fallbacks, plain) { // else the attempt without TLS counts
		signs = append(signs, "server refused TLS", ": tls: ", ": x509: ")
	}
	if slices.ContainsFunc(signs, func(s string) bool { return strings.Contains(err.Error(), s) }) {
		return clientError{err}
	}
	return err
}

// Driver implements driver.Connector.
func (h *hosts) Driver() sqldriver.Driver { return stdlib.GetDefaultDriver() }

// Close ends all rounds. The sql.DB calls it.
func (h *hosts) Close() error {
	h.cancel()
	return nil
}

// An outcome is the decision of a round.
type outcome struct {
	conn    sqldriver.Conn
	err     error
	unheard []string // the hosts that have not told whether they take writes
}

// Connect implements driver.Connector. If no host accepts, its error has a line for each.
//
// The round outlives a caller that leaves. Otherwise requests that have less time than a
// connection would never get past a frozen host.
func (h *hosts) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if !h.chooses() {
		if list := h.each[0].lookup(ctx); len(list) == 1 {
			return h.plain.Connect(withAddress(ctx, list[0]))
		}
		h.several.Store(true)
	}
	h.watching.Do(func() { go h.watch() })
	wait, unheard := otherHosts, sqlcheck.Unheard(ctx)
	if unheard != nil {
		wait = everyHost
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	decided := make(chan outcome)
	go h.ask(false, wait, func(o outcome) bool {
		select {
		case decided <- o:
			return true
		case <-ctx.Done():
			return false
		}
	})
	select {
	case o := <-decided:
		if unheard != nil {
			*unheard = o.unheard
		}
		if h.standby != nil && errors.Is(o.err, pgconn.ErrReadOnlyConnection) {
			return h.standby.Connect(ctx)
		}
		return o.conn, o.err
	case <-ctx.Done():
		if _, split := h.choice.state(); split != nil {
			return nil, split.err
		}
		return nil, fmt.Errorf("failed to connect to `%s`: %w: %w", h.login, errPending, ctx.Err())
	}
}

// watch asks all hosts now and then. A client whose connections work makes no new ones, so it
// would not see that a second server has begun to take writes.
func (h *hosts) watch() {
	for {
		select {
		case <-time.After(askAgain):
			go h.ask(true, otherHosts, func(outcome) bool { return false })
		case <-h.ctx.Done():
			return
		}
	}
}

// ask runs a round. Unless all is set, it asks only the current address if that answers soon. It
// calls tell once, which reports whether it keeps the connection. Later answers can still show a split.
func (h *hosts) ask(all bool, wait time.Duration, tell func(outcome) bool) {
	ctx, cancel := context.WithTimeout(h.ctx, h.limit)
	defer cancel()
	current, split := h.choice.state()
	r := &round{split: split}
	for i, host := range h.each {
		r.answers = append(r.answers, answer{writer: writer{host: i, address: address{name: host.name}}})
	}
	all = all || current == nil || split != nil
	found, answers, pending := make(chan []answer), make(chan answer), 0
	slow, waited := time.After(headStart), (<-chan time.Time)(nil)
	for decided := false; ; {
		for i, a := range r.answers {
			if !a.asked && !r.yields(i) && (all || !decided && i == r.index(*current)) {
				r.answers[i].asked, pending = true, pending+1
				go h.each[a.host].step(ctx, r.answers[i], found, answers)
			}
		}
		if decided && pending == 0 {
			return
		}
		select {
		case list := <-found:
			pending--
			i := r.index(list[0].writer)
			r.answers = slices.Replace(r.answers, i, i+1, list...)
			continue
		case a := <-answers:
			pending--
			h.note(r, a)
			if a.writes() && decided {
				_ = a.conn.Close()
			} else if a.writes() && waited == nil {
				waited = time.After(wait)
			}
		case <-slow:
			r.slow = true
		case <-waited:
			r.waited = true
		}
		if decided {
			continue
		}
		if chosen, err := h.choice.decide(r); errors.Is(err, errPending) {
			all = true
		} else {
			h.conclude(r, chosen, err, tell)
			decided = true
		}
	}
}

// step connects to the address of a. If a has none yet, it sends a pending answer for each address of h.
func (h host) step(ctx context.Context, a answer, found chan<- []answer, answers chan<- answer) {
	if a.lookedUp {
		a.conn, a.server, a.err = h.dial(ctx, a.address)
		answers <- a
		return
	}
	var list []answer
	for _, at := range h.lookup(ctx) {
		list = append(list, answer{writer: writer{host: a.host, address: at}, lookedUp: true})
	}
	found <- list
}

func (h *hosts) note(r *round, a answer) {
	h.choice.compare(r, a)
	r.answers[r.index(a.writer)] = a
}

// conclude tells the decision of r, and closes the connections that nobody uses.
func (h *hosts) conclude(r *round, chosen int, err error, tell func(outcome) bool) {
	o := outcome{err: err}
	var errs []error
	for _, a := range r.answers {
		if errs = append(errs, a.err); r.unheard(a) {
			o.unheard = append(o.unheard, a.name)
		}
	}
	if err == nil {
		o.conn = r.answers[chosen].conn
	} else if errors.Is(err, errNoWriter) {
		o.err = fmt.Errorf("failed to connect to `%s`:\n%w", h.login, errors.Join(errs...))
	}
	kept := tell(o)
	for _, a := range r.answers {
		if a.writes() && (!kept || a.conn != o.conn) {
			_ = a.conn.Close()
		}
	}
}
