package pgnotify

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"time"

	"github.com/pawlock/pawl/internal/opening"
)

// keepRefusedLogin is how long a refused login waits for the first request. After that, the
// password may be right.
const keepRefusedLogin = 5 * time.Second

var errOneAddress = errors.New("the URL has one address, so there is nothing to choose")

// A refusedLogin is the error of a connection that was made ahead of the first request.
type refusedLogin struct {
	err error
	at  time.Time
}

// connectAhead makes the connection of sqlcheck.WithAhead.
func (h *hosts) connectAhead(ctx context.Context) (sqldriver.Conn, error) {
	if !h.chooses() {
		ctx, cancel := context.WithTimeout(ctx, opening.DialTimeout)
		defer cancel()
		if len(h.each[0].lookup(ctx)) == 1 {
			return nil, errOneAddress
		}
		h.several.Store(true)
	}
	conn, err := h.connect(ctx)
	if a := (answer{err: err}); a.rejects() || a.wrongPassword() {
		h.refused.Store(&refusedLogin{err, time.Now()})
	}
	return conn, err
}

// takeRefusedLogin returns the refusal of connectAhead once, so that the first request does not
// send a wrong password again. Some poolers ban an address for that.
func (h *hosts) takeRefusedLogin() error {
	if r := h.refused.Swap(nil); r != nil && time.Since(r.at) < keepRefusedLogin {
		return r.err
	}
	return nil
}
