package pgnotify

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// nextHost is how long a host may take before the next one is tried beside it.
const nextHost = 200 * time.Millisecond

// hosts connect to the first of several servers that accepts. pgx tries them one after the
// other, so a frozen server would cost each new connection its whole timeout.
type hosts struct {
	each  []sqldriver.Connector
	login string       // for errors
	first atomic.Int64 // the index of the host that has accepted last
}

// connector returns the connector of c, whatever the number of its hosts.
func connector(c *pgx.ConnConfig, option stdlib.OptionOpenDB) sqldriver.Connector {
	h := &hosts{login: fmt.Sprintf("user=%s database=%s", c.User, c.Database)}
	// A host has one entry for each way to connect that sslmode allows.
	ways := append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
	for len(ways) > 0 {
		way := ways[0]
		n := slices.IndexFunc(ways, func(w *pgconn.FallbackConfig) bool { return w.Host != way.Host || w.Port != way.Port })
		if n < 0 {
			n = len(ways)
		}
		one := *c
		one.Host, one.Port, one.TLSConfig, one.Fallbacks = way.Host, way.Port, way.TLSConfig, ways[1:n]
		h.each, ways = append(h.each, stdlib.GetConnector(one, option)), ways[n:]
	}
	if len(h.each) == 1 {
		return h.each[0]
	}
	return h
}

// Driver implements driver.Connector.
func (h *hosts) Driver() sqldriver.Driver { return h.each[0].Driver() }

// Connect implements driver.Connector. If no host accepts, its error has a line for each.
func (h *hosts) Connect(ctx context.Context) (sqldriver.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		host int
		conn sqldriver.Conn
		err  error
	}
	ended, returned := make(chan attempt), make(chan struct{})
	defer close(returned)
	first, errs := int(h.first.Load()), make([]error, len(h.each))
	for started, failed := 0, 0; failed < len(h.each); {
		var next <-chan time.Time
		if started < len(h.each) {
			a := attempt{host: (first + started) % len(h.each)}
			started, next = started+1, time.After(nextHost)
			go func() {
				a.conn, a.err = h.each[a.host].Connect(ctx)
				select {
				case ended <- a:
				case <-returned:
					if a.err == nil {
						_ = a.conn.Close() // another host was faster
					}
				}
			}()
		}
		select {
		case <-next:
		case a := <-ended:
			if a.err == nil {
				h.first.Store(int64(a.host))
				return a.conn, nil
			}
			if connect, ok := errors.AsType[*pgconn.ConnectError](a.err); ok {
				a.err = connect.Unwrap() // without the login
			}
			errs[a.host] = a.err
			failed++
		}
	}
	return nil, fmt.Errorf("failed to connect to `%s`:\n%w", h.login, errors.Join(errs...))
}
