package fencesql

import (
	"fmt"
	"strings"
)

// A Dialect selects the SQL syntax for a database.
type Dialect string

// The supported dialects.
const (
	PostgreSQL Dialect = "postgres" // 9.6 or later
	MySQL      Dialect = "mysql"    // 5.7 or later, and MariaDB 10.3 or later
	SQLite     Dialect = "sqlite"   // 3.35 or later
)

// ParseDialect returns the dialect with the given name, or an error that lists the valid
// names.
func ParseDialect(name string) (Dialect, error) {
	var names []string
	for _, d := range []Dialect{PostgreSQL, MySQL, SQLite} {
		if string(d) == name {
			return d, nil
		}
		names = append(names, string(d))
	}
	return "", fmt.Errorf("%q is not a known dialect: use one of %s", name, strings.Join(names, ", "))
}

func (d Dialect) mustBeKnown() {
	if _, ok := statements[d]; !ok {
		panic(fmt.Sprintf("fencesql: %q is not a known dialect", string(d)))
	}
}

// Migration returns the statement that creates the pawl_fence table. The statement does
// nothing if the table already exists. Run it once with your migration tool, because a
// guard never changes the schema. Migration panics if d is not a known dialect.
func Migration(d Dialect) string {
	d.mustBeKnown()
	return statements[d].table
}

// statements holds the SQL of each dialect. The parameters of raise are the resource, the lock
// name, an exclusive token number and a shared token number. One of the two numbers is 0. Names are
// sent as bytes, so that no setting of the connection can alter them.
var statements = map[Dialect]struct {
	table string
	raise string // records the token unless it must be rejected. It also returns the row, unless the dialect needs read for that
	read  string
	lock  string // returns the lock name of a resource, without locking its row

	// begun and ends detect a transaction that the database has ended on its own. begun runs right
	// after the token check, and ends right before the commit. ends fails if it is no longer in the
	// same transaction. Both are empty if the commit would fail in that case anyway, or if the
	// database never ends a transaction on its own.
	begun, ends string
}{
	// At READ COMMITTED, the default, ON CONFLICT locks the latest committed version of the row, and
	// evaluates its expressions on that version. If two transactions insert the same row
	// concurrently, the primary key makes one wait for the other.
	PostgreSQL: {
		table: `CREATE TABLE IF NOT EXISTS pawl_fence (
	resource  text COLLATE "C" NOT NULL PRIMARY KEY, -- what is protected
	lock_name text COLLATE "C" NOT NULL,             -- whose tokens are compared
	exclusive bigint NOT NULL,                       -- the highest token seen, of those who held the lock alone
	shared    bigint NOT NULL                        -- and of those who shared it
);
`,
		raise: `INSERT INTO pawl_fence AS f (resource, lock_name, exclusive, shared)
SELECT convert_from($1, getdatabaseencoding()), convert_from($2, getdatabaseencoding()), $3::bigint, $4::bigint
ON CONFLICT (resource) DO UPDATE SET
	exclusive = CASE WHEN f.lock_name = excluded.lock_name AND f.exclusive <= excluded.exclusive AND f.shared <= excluded.exclusive
		THEN excluded.exclusive ELSE f.exclusive END,
	shared = CASE WHEN f.lock_name = excluded.lock_name AND f.exclusive <= excluded.shared
		THEN greatest(f.shared, excluded.shared) ELSE f.shared END
RETURNING encode(convert_to(lock_name, getdatabaseencoding()), 'hex'), exclusive, shared`,
		lock: `SELECT encode(convert_to(lock_name, getdatabaseencoding()), 'hex') FROM pawl_fence
WHERE resource = convert_from($1, getdatabaseencoding()) COLLATE "C"`,
	},

	// The upsert locks the row, and sees the latest committed values. At REPEATABLE READ a plain SELECT
	// might see an older snapshot, so the read uses FOR UPDATE.
	//
	// MySQL evaluates assignments from left to right, so the assignment to the column shared sees the
	// new value of the column exclusive. That is harmless, because a call raises only one of the two
	// columns.
	//
	// Names are stored as bytes, so that no collation or padding rule makes two names equal.
	MySQL: {
		table: `CREATE TABLE IF NOT EXISTS pawl_fence (
	resource  varbinary(512) NOT NULL PRIMARY KEY, -- what is protected
	lock_name mediumblob NOT NULL,                 -- whose tokens are compared
	exclusive bigint NOT NULL,                     -- the highest token seen, of those who held the lock alone
	shared    bigint NOT NULL                      -- and of those who shared it
) ENGINE=InnoDB;
`,
		raise: `INSERT INTO pawl_fence (resource, lock_name, exclusive, shared) VALUES (UNHEX(?), UNHEX(?), ?, ?)
ON DUPLICATE KEY UPDATE
	exclusive = IF(lock_name = VALUES(lock_name) AND exclusive <= VALUES(exclusive) AND shared <= VALUES(exclusive), VALUES(exclusive), exclusive),
	shared = IF(lock_name = VALUES(lock_name) AND exclusive <= VALUES(shared), GREATEST(shared, VALUES(shared)), shared)`,
		read: `SELECT lock_name, exclusive, shared FROM pawl_fence WHERE resource = UNHEX(?) FOR UPDATE`,
		lock: `SELECT lock_name FROM pawl_fence WHERE resource = UNHEX(?)`,

		// In MySQL, a deadlock rolls back the whole transaction, and a DDL statement commits it. If the
		// caller misses that, its later statements run in another transaction, and Commit reports no
		// error. The savepoint detects this: it disappears with the transaction, so releasing it fails.
		begun: `SAVEPOINT pawl_fence`,
		ends:  `RELEASE SAVEPOINT pawl_fence`,
	},

	// SQLite runs only one writing transaction at a time.
	SQLite: {
		table: `CREATE TABLE IF NOT EXISTS pawl_fence (
	resource  TEXT NOT NULL PRIMARY KEY, -- what is protected
	lock_name TEXT NOT NULL,             -- whose tokens are compared
	exclusive INTEGER NOT NULL,          -- the highest token seen, of those who held the lock alone
	shared    INTEGER NOT NULL           -- and of those who shared it
) WITHOUT ROWID;
`,
		raise: `INSERT INTO pawl_fence AS f (resource, lock_name, exclusive, shared) VALUES (?, ?, ?, ?)
ON CONFLICT (resource) DO UPDATE SET
	exclusive = CASE WHEN f.lock_name = excluded.lock_name AND f.exclusive <= excluded.exclusive AND f.shared <= excluded.exclusive
		THEN excluded.exclusive ELSE f.exclusive END,
	shared = CASE WHEN f.lock_name = excluded.lock_name AND f.exclusive <= excluded.shared
		THEN max(f.shared, excluded.shared) ELSE f.shared END
RETURNING lock_name, exclusive, shared`,
		lock: `SELECT lock_name FROM pawl_fence WHERE resource = ?`,
	},
}
