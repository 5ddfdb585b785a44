package sqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/pawlock/pawl/internal/sqltext"
	"github.com/pawlock/pawl/record"
)

// List implements record.Store. It omits released keys.
func (s *store) List(ctx context.Context, prefix string) iter.Seq2[record.Record, error] {
	if s.d != PostgreSQL {
		return s.rows(ctx, prefix)
	}
	return func(yield func(record.Record, error) bool) {
		var converts bool
		err := s.pool.use(ctx, reads, func(ctx context.Context, conn *sql.Conn) (err error) {
			converts, err = s.encoding.converts(ctx, conn)
			return err
		})
		if err != nil {
			yield(record.Record{}, failed(s.d, "list", prefix, err))
			return
		}
		if !converts {
			s.rows(ctx, prefix)(yield)
			return
		}
		seen := make(map[string]bool)
		for r, err := range s.rows(ctx, sqltext.ASCIIPrefix(prefix)) {
			first := true
			if err == nil {
				r, first, err = s.listed(ctx, r, seen)
			}
			if first && !yield(r, err) {
				return
			}
			if err != nil {
				return
			}
		}
	}
}

// rows yields the records whose keys begin with prefix. It reads the table in pages, with one
// statement for each page.
func (s *store) rows(ctx context.Context, prefix string) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		from := shorten(escaper.Replace(prefix))
		for last, query := from, s.sql.listFrom; ; query = s.sql.listAfter {
			var (
				page  []record.Record
				names []string
			)
			err := s.pool.use(ctx, reads, func(ctx context.Context, conn *sql.Conn) (err error) {
				page, names, err = s.page(ctx, conn, query, last)
				return err
			})
			if err != nil {
				yield(record.Record{}, failed(s.d, "list", prefix, err))
				return
			}
			for i, r := range page {
				if !strings.HasPrefix(names[i], from) {
					return // the rows are sorted, so no later one has the prefix
				}
				if r.Version != "" && !yield(r, nil) {
					return
				}
				last = names[i]
			}
			if len(page) < pageSize {
				return
			}
		}
	}
}

const pageSize = 500

// page reads one page of rows, and returns their records and row names. A released key has the zero
// Record.
func (s *store) page(ctx context.Context, conn *sql.Conn, query, from string) (page []record.Record, names []string, err error) {
	if s.d == MySQL { // check the session first: without autocommit, the rows could come from an old snapshot
		if _, _, err := mysqlSession(ctx, conn); err != nil && !replica(err) {
			return nil, nil, err
		}
		from = cmp.Or(from, "\x00") // with sql_mode=EMPTY_STRING_IS_NULL, an empty string would match no row
	}
	rows, err := conn.QueryContext(ctx, query, s.d.text(from), pageSize)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var (
			r            record.Record
			name         []byte
			state        sql.NullString
			now, version int64
		)
		if err := rows.Scan(s.d.into(&name), &now, &version, &state); err != nil {
			return nil, nil, err
		}
		if state.Valid {
			r.Now, r.Version, r.State = time.UnixMicro(now), strconv.FormatInt(version, 10), []byte(state.String)
		}
		if decoder, ok := s.d.into(&r.State).(sql.Scanner); ok && state.Valid {
			if err := decoder.Scan(state.String); err != nil {
				return nil, nil, err
			}
		}
		page, names = append(page, r), append(names, string(name))
	}
	return page, names, rows.Err()
}
