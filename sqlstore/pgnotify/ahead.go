package pgnotify

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawlock/pawl/internal/opening"
)

// keepRefusedLogin is how long new connections fail with the cached error of a rejected login. After
// that they try again, because the password may be valid by then.
const keepRefusedLogin = 5 * time.Second

var errOneAddress = errors.New("the URL has one address, so there is nothing to choose")

// A refusedLogin is the error of a connection that was made ahead of the first request.
type refusedLogin struct {
	err error
	at  time.Time
}

// connectAhead opens a connection before the first request: see sqlcheck.WithAhead.
func (h *hosts) connectAhead(ctx context.Context) (sqldriver.Conn, error) {
	if !h.chooses() {
		ctx, cancel := context.WithTimeout(ctx, opening.ConnectTimeout)
		defer cancel()
		if len(h.each[0].lookup(ctx)) == 1 {
			return nil, errOneAddress
		}
		h.several.Store(true)
	}
	conn, err := h.connect(ctx)
	return conn, h.noteRefusedLogin(err)
}

// noteRefusedLogin caches err if it says that the server rejected the login, so that the next
// connection attempts fail with the same error. It returns the error to report.
func (h *hosts) noteRefusedLogin(err error) error {
	a := answer{err: err}
	if !a.wrongPassword() && !hasCode(err, "28", "3D000", "42501") {
		return err
	}
	// Report only the rejected login. If the error also included another host's timeout, the request
	// would be retried.
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && (a.timedOut() || errors.Is(err, context.DeadlineExceeded)) {
		err = fmt.Errorf("failed to connect to `%s`: %w", h.login, refusal)
	}
	h.refused.Store(&refusedLogin{err, time.Now()})
	return err
}

// recentRefusal returns the cached login error, so that the first requests don't send a wrong password
// again. Some poolers ban an address for that.
func (h *hosts) recentRefusal() error {
	if r := h.refused.Load(); r != nil && time.Since(r.at) < keepRefusedLogin {
		return r.err
	}
	return nil
}
