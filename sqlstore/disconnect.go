package sqlstore

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"strings"

	"github.com/pawlock/pawl/internal/retry"
)

// connectionClosed reports whether the peer had closed the connection of a statement. The MySQL
// driver only logs the cause.
func connectionClosed(err error) bool {
	if retry.Disconnected(err) {
		return true
	}
	return err != nil && strings.HasSuffix(err.Error(), "invalid connection")
}

// dropClosed pings idle connections until one is open, so that a repeated statement gets that one.
func (p *pool) dropClosed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeLeft(ctx)/2)
	defer cancel()
	for range p.db.Stats().Idle {
		if err := p.db.PingContext(ctx); !connectionClosed(err) && !errors.Is(err, sqldriver.ErrBadConn) {
			return
		}
	}
}
