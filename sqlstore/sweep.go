package sqlstore

import (
	"context"
	"database/sql"
	"sync/atomic"
	"time"
)

// sweepEvery is the most rows that a backend creates between two sweeps. A sweep removes up to
// 1,000, so rows go faster than any client makes them.
const sweepEvery = 250

// A sweepPace says before which new rows a sweep is due.
type sweepPace struct {
	swept   atomic.Int64 // the last second since 1970 that had a sweep
	created atomic.Int64
}

// due counts a new row. The first one of each second gets a sweep too.
func (p *sweepPace) due() bool {
	now := time.Now().Unix()
	first := p.swept.Swap(now) != now
	return p.created.Add(1)%sweepEvery == 0 || first
}

// sweep removes some rows that nobody has used for a day or two, if that is due. If it fails,
// the rows stay until the next time.
func (s *store) sweep(ctx context.Context, conn *sql.Conn) (due bool) {
	if due = s.sweeps.due(); due {
		_, _ = conn.ExecContext(ctx, s.sql.sweep)
	}
	return due
}
