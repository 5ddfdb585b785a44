package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/sqlcheck"
)

// A replica of MySQL may take writes, and the connections of one pool may lead to different
// servers. So each read returns the server_id, and each write names the one that it expects.

// primaries are the servers that were found to be no replicas.
type primaries struct {
	mu   sync.Mutex
	byID map[int64]primary // guarded by mu
	last int64             // the server_id that was seen last; guarded by mu
}

type primary struct {
	checked time.Time
	galera  bool
}

// expected returns the server_id for a write.
func (ps *primaries) expected() int64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byID == nil {
		return -1
	}
	return ps.last
}

// check returns what is known of the server of conn, which has the server_id id. It returns a
// replicaError if that is a replica.
func (ps *primaries) check(ctx context.Context, conn *sql.Conn, id int64) (primary, error) {
	ps.mu.Lock()
	p, known := ps.byID[id]
	ps.mu.Unlock()
	if !known || time.Since(p.checked) >= recheck {
		flaw, err := sqlcheck.MySQLReplica(ctx, conn)
		if err != nil {
			return primary{}, err
		}
		if flaw != nil {
			return primary{}, ps.refuse(flaw)
		}
		err = conn.QueryRowContext(ctx, `SHOW VARIABLES WHERE Variable_name = 'wsrep_on' AND Value = 'ON'`).Scan(new(string), new(string))
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return primary{}, err
		}
		p = primary{checked: time.Now(), galera: err == nil}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byID == nil {
		ps.byID = make(map[int64]primary)
	}
	ps.byID[id], ps.last = p, id
	return p, nil
}

// refuse returns the error for a replica that takes writes. It is final unless other connections
// have led to a primary.
func (ps *primaries) refuse(flaw *sqlcheck.Flaw) error {
	err := replicaError(flaw.What + ": " + flaw.Remedy())
	if ps.expected() < 0 {
		return fmt.Errorf("%w: %w", driver.ErrUnsupported, err)
	}
	return err
}

// A replicaError says that the server of a connection may lack the latest locks.
type replicaError string

func (e replicaError) Error() string { return string(e) }

// afterSync calls read so that a node of Galera first applies what the other nodes have committed.
// It leaves the setting as it was: the application shares the connection.
func afterSync(ctx context.Context, conn *sql.Conn, read func() error) error {
	var was int
	if err := conn.QueryRowContext(ctx, `SELECT @@wsrep_sync_wait`).Scan(&was); err != nil {
		return err
	}
	defer func() {
		if _, err := conn.ExecContext(ctx, fmt.Sprint(`SET wsrep_sync_wait = `, was)); err != nil {
			discard(conn)
		}
	}()
	if _, err := conn.ExecContext(ctx, `SET wsrep_sync_wait = 1`); err != nil {
		return err
	}
	return read()
}
