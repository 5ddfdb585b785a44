package sqlstore

import (
	"context"
	"database/sql"

	"github.com/pawlock/pawl/internal/sqltext"
)

// writePostgres is write for PostgreSQL.
func (s *store) writePostgres(ctx context.Context, conn *sql.Conn, c change) (bool, error) {
	if !sqltext.ASCII(c.state) {
		converts, err := s.encoding.converts(ctx, conn)
		if err != nil {
			return false, err
		}
		if converts {
			return s.writeSpellings(ctx, conn, c)
		}
	}
	return s.writeRow(ctx, conn, c)
}

func (s *store) writeRow(ctx context.Context, conn *sql.Conn, c change) (bool, error) {
	name, state := []byte(c.name), []byte(c.state)
	if c.creates {
		s.sweep(ctx, conn)
		return exec(ctx, conn, s.sql.create, c.version, c.day, state, name, c.before)
	}
	wake, args := "", []any{c.version, c.day, state, name, c.old, c.before}
	if c.wakes != "" {
		wake, args = s.sql.wake, append(args, []byte(c.wakes))
	}
	if !c.grants {
		return exec(ctx, conn, s.sql.swap+wake, args...)
	}
	done, err := exec(ctx, conn, s.sql.grant+wake, args...)
	if err == nil && !done {
		// Wait for another client's commit, which must not be taken for a call of Held.
		_, err = conn.ExecContext(ctx, s.sql.await, name, c.old)
	}
	return done, err
}
