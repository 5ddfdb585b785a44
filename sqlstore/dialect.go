package sqlstore

import (
	"fmt"

	"github.com/pawlock/pawl/internal/sqlcheck"
)

// A Dialect is how a kind of database wants to be spoken to. The names are those of package
// fencesql.
type Dialect string

// The dialects.
const (
	PostgreSQL Dialect = "postgres" // 9.5 or later
	MySQL      Dialect = "mysql"    // 5.7 or later, and MariaDB 10.3 or later
	SQLite     Dialect = "sqlite"   // 3.42 or later
)

func (d Dialect) statements() statements {
	switch d {
	case PostgreSQL:
		return postgres()
	case MySQL:
		return mysql()
	case SQLite:
		return sqlite()
	}
	panic(fmt.Sprintf("sqlstore: %q is not a known dialect", string(d)))
}

// Each statement has its parameters in the same order in all dialects. Times are
// microseconds since 1970, on the clock of the server.
type statements struct {
	tables []string
	exists []string // for each of tables: returns whether it has been run
	load   string   // name: returns the time, whether the server takes writes, and the row's version and state or NULL; on MySQL also see mysqlTimeAfter, and the server_id

	// These change one row or none. A swap that grants the lock must fail or wait as long as
	// a transaction has called Held. On MySQL the last parameter is the server_id.
	create string // version, day, state, name, before
	swap   string // version, day, state, name, old version, before
	grant  string // as swap; on MySQL: name, version, day, state, state, old version, before; SQLite has none
	wake   string // ends a swap or grant that tells a waiter to look: its ID; PostgreSQL only
	orLoad string // ends `WITH done AS (` and a swap or grant with RETURNING: returns whether it has written, and else as load; PostgreSQL only
	await  string // name, old version: ends when no other client writes that row; PostgreSQL only

	// For a key with two spellings: as swap, then the waiter's ID, the second name and its old version.
	swapTwo, grantTwo string

	held      string // name: returns a state with those who held the lock after the last grant
	probe     string // name: fails at once if a transaction has called Held
	unblock   string // tells a person how to end that transaction
	listFrom  string // name, number of rows: the rows from that name on, a released one without its state
	listAfter string // name, number of rows: the rows after it
	sweep     string // removes rows whose day is over
}

// unlessReleased begins an expression that is NULL for a whole record without claims. Most rows
// are such, and a list need not carry them. A record ends with a newline, and in a JSON
// string the quotes would be escaped.
const unlessReleased = `CASE WHEN state NOT LIKE '{"key":%"]}_' OR state LIKE '%"line":%' THEN `

// now() and its like stand still in a transaction, so clock_timestamp().
//
// If a plain UPDATE has waited for a row that another transaction had only locked,
// PostgreSQL does not check the time in its WHERE again. So a grant locks the row first,
// and does not wait for it. A ctid alone may match a row in each partition of the table.
//
// Texts travel as bytes, which the server stores as they are. So they don't depend on
// client_encoding. They come back in hex, whatever bytea_output is.
//
// The lock of Held, FOR KEY SHARE, keeps out FOR UPDATE, and no plain UPDATE. So renewals
// go on.
//
// With synchronous_commit=off a crash would lose the latest grants and renewals. So each
// write turns it on, for itself alone.
func postgres() statements {
	const now = `(date_part('epoch', clock_timestamp()) * 1000000)::bigint`
	const durably = ` AND (current_setting('synchronous_commit') <> 'off' OR set_config('synchronous_commit', 'on', true) = 'on')`
	const raw = `, getdatabaseencoding())`
	const state = `encode(convert_to(state` + raw + `, 'hex')`
	const first = `convert_from($1` + raw
	const update = `UPDATE pawl_lock SET version = $1, day = $2, state = convert_from($3` + raw
	const unchanged = ` WHERE name = convert_from($4` + raw + ` AND version = $5`
	const list = `SELECT encode(convert_to(name` + raw + `, 'hex'), ` + now + `, version, ` + unlessReleased + state + ` END FROM pawl_lock WHERE name `
	const two = `WITH two AS (SELECT name FROM pawl_lock` + unchanged + ` OR name = convert_from($8` + raw + ` AND version = $9 ORDER BY name `
	const both = `) ` + update + ` WHERE name IN (SELECT name FROM two) AND (SELECT count(*) = 2 AND ` + now + ` < $6 FROM two)` + durably + `
RETURNING CASE WHEN $7 <> '' THEN pg_notify('pawl_lock', $7) END`
	return statements{
		tables: []string{`CREATE TABLE IF NOT EXISTS pawl_lock (
	name    text COLLATE "C" NOT NULL PRIMARY KEY, -- the key
	version bigint NOT NULL,                       -- changes with each write
	day     integer NOT NULL,                      -- the row can be removed when that day since 1970 is over
	state   text NOT NULL                          -- the holders and the queue, as JSON
) WITH (fillfactor = 50);
`, `CREATE INDEX IF NOT EXISTS pawl_lock_day ON pawl_lock (day);
`},
		exists: []string{`SELECT to_regclass('pawl_lock') IS NOT NULL`, `SELECT to_regclass('pawl_lock_day') IS NOT NULL`},
		load: `SELECT ` + now + `, current_setting('transaction_read_only') = 'off', version, ` + state + `
FROM (SELECT) AS one LEFT JOIN pawl_lock ON name = ` + first,
		create: `INSERT INTO pawl_lock (version, day, state, name) SELECT $1::bigint, $2::integer, convert_from($3` + raw + `, convert_from($4` + raw + `
WHERE ` + now + ` < $5::bigint` + durably + ` ON CONFLICT DO NOTHING`,
		swap:     update + unchanged + ` AND ` + now + ` < $6` + durably,
		grant:    update + unchanged + ` AND ctid = (SELECT ctid FROM pawl_lock` + unchanged + ` FOR UPDATE SKIP LOCKED) AND ` + now + ` < $6` + durably,
		await:    `SELECT FROM pawl_lock WHERE name = ` + first + ` AND version = $2 FOR NO KEY UPDATE`,
		swapTwo:  two + `FOR NO KEY UPDATE` + both,
		grantTwo: two + `FOR UPDATE SKIP LOCKED` + both,
		wake:     ` RETURNING pg_notify('pawl_lock', convert_from($7` + raw + `)`,
		orLoad: `) SELECT wrote, ` + now + `, version, ` + state + `
FROM (SELECT EXISTS (SELECT FROM done) AS wrote) AS one LEFT JOIN pawl_lock ON NOT wrote AND name = convert_from($4` + raw,
		held:  `SELECT ` + state + ` FROM pawl_lock WHERE name = ` + first + ` FOR KEY SHARE`,
		probe: `SELECT 1 FROM pawl_lock WHERE name = ` + first + ` AND ctid = (SELECT ctid FROM pawl_lock WHERE name = ` + first + ` FOR NO KEY UPDATE) FOR UPDATE NOWAIT`,
		unblock: "find it with `SELECT pid, client_addr, xact_start FROM pg_stat_activity JOIN pg_locks USING (pid) " +
			"WHERE relation = 'pawl_lock'::regclass AND mode = 'RowShareLock'`, and terminate it with `SELECT pg_terminate_backend(PID)`",
		listFrom:  list + `>= ` + first + ` ORDER BY name LIMIT $2`,
		listAfter: list + `> ` + first + ` ORDER BY name LIMIT $2`,
		sweep: `DELETE FROM pawl_lock WHERE name IN (SELECT name FROM pawl_lock WHERE day < floor(extract(epoch FROM now()) / 86400)::integer LIMIT 1000 FOR UPDATE SKIP LOCKED)
AND day < floor(extract(epoch FROM now()) / 86400)::integer`,
	}
}

// Every lock on a row keeps out renewals. So Held locks a row of another table, which only
// grants and forced releases change. They don't wait for that row: MariaDB and MySQL 8 each
// read one of the two comments that say so.
//
// @@timestamp is the time at the start of the statement, and NOW(6) is the same time.
// SYSDATE(6) goes on while the statement waits. The difference of the two does not depend
// on the time zone.
func mysql() statements {
	const now = mysqlBegin + ` + TIMESTAMPDIFF(MICROSECOND, NOW(6), SYSDATE(6))`
	const took = `IF(` + sqlcheck.MySQLCommits + `, TIMESTAMPDIFF(MICROSECOND, NOW(6), SYSDATE(6)), 0)`
	const allowed = sqlcheck.MySQLCommits + ` AND ` + sqlcheck.MySQLWrites + ` AND ` + now + ` < ? AND @@server_id = ?`
	const exists = `SELECT count(*) > 0 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = `
	const list = `SELECT name, ` + mysqlBegin + `, version, ` + unlessReleased + `state END FROM pawl_lock WHERE name `
	return statements{
		tables: []string{`CREATE TABLE IF NOT EXISTS pawl_lock (
	name    varbinary(255) NOT NULL PRIMARY KEY, -- the key
	version bigint NOT NULL,                     -- changes with each write
	day     integer NOT NULL,                    -- the row can be removed when that day since 1970 is over
	state   mediumblob NOT NULL,                 -- the holders and the queue, as JSON
	KEY (day)
) ENGINE=InnoDB;
`, `CREATE TABLE IF NOT EXISTS pawl_turn (
	name  varbinary(255) NOT NULL PRIMARY KEY,
	state mediumblob NOT NULL -- as in pawl_lock after the last grant
) ENGINE=InnoDB;
`},
		exists: []string{exists + `'pawl_lock'`, exists + `'pawl_turn'`},
		load: `SELECT ` + mysqlBegin + `, ` + sqlcheck.MySQLWrites + `, l.version, l.state, ` + took + `, @@server_id
FROM (SELECT 1) AS one LEFT JOIN pawl_lock l ON l.name = FROM_BASE64(?)`,
		create: `INSERT IGNORE INTO pawl_lock (version, day, state, name) SELECT ?, ?, FROM_BASE64(?), FROM_BASE64(?) FROM DUAL WHERE ` + allowed,
		swap:   `UPDATE pawl_lock SET version = ?, day = ?, state = FROM_BASE64(?) WHERE name = FROM_BASE64(?) AND version = ? AND ` + allowed,
		grant: `/*M! SET STATEMENT innodb_lock_wait_timeout = 0 FOR */
UPDATE (SELECT name FROM pawl_turn WHERE name = FROM_BASE64(?) LIMIT 1 FOR UPDATE /*!80001 NOWAIT */) AS free
STRAIGHT_JOIN pawl_turn t ON t.name = free.name STRAIGHT_JOIN pawl_lock l ON l.name = t.name
SET l.version = ?, l.day = ?, l.state = FROM_BASE64(?), t.state = FROM_BASE64(?) WHERE l.version = ? AND ` + allowed,
		held:      `SELECT state FROM pawl_turn WHERE name = FROM_BASE64(?) LOCK IN SHARE MODE`,
		probe:     `SELECT 1 FROM pawl_turn WHERE name = FROM_BASE64(?) FOR UPDATE NOWAIT`,
		unblock:   "find it with `SELECT trx_mysql_thread_id, trx_started FROM information_schema.innodb_trx WHERE trx_rows_locked > 0`, and terminate it with `KILL ID`",
		listFrom:  list + `>= FROM_BASE64(?) ORDER BY name LIMIT ?`,
		listAfter: list + `> FROM_BASE64(?) ORDER BY name LIMIT ?`,
		sweep: `DELETE l, t FROM (SELECT name FROM pawl_lock WHERE day < FLOOR(@@timestamp / 86400) LIMIT 1000) AS old
JOIN pawl_lock l ON l.name = old.name LEFT JOIN pawl_turn t ON t.name = l.name WHERE l.day < FLOOR(@@timestamp / 86400)`,
	}
}

const sqliteUnblock = "find its process with `lsof FILE`, and stop that process"

// One transaction writes at a time. So Held writes, and everybody else waits.
func sqlite() statements {
	const now = `CAST(unixepoch('subsec') * 1000000 AS INTEGER)`
	const list = `SELECT name, ` + now + `, version, ` + unlessReleased + `state END FROM pawl_lock WHERE name `
	const exists = `SELECT count(*) > 0 FROM sqlite_master WHERE name = `
	return statements{
		tables: []string{`CREATE TABLE IF NOT EXISTS pawl_lock (
	name    TEXT NOT NULL PRIMARY KEY, -- the key
	version INTEGER NOT NULL,          -- changes with each write
	day     INTEGER NOT NULL,          -- the row can be removed when that day since 1970 is over
	state   TEXT NOT NULL              -- the holders and the queue, as JSON
) WITHOUT ROWID;
`, `CREATE INDEX IF NOT EXISTS pawl_lock_day ON pawl_lock (day);
`},
		exists:    []string{exists + `'pawl_lock'`, exists + `'pawl_lock_day'`},
		load:      `SELECT ` + now + `, 1, l.version, l.state FROM (SELECT 1) AS one LEFT JOIN pawl_lock l ON l.name = ?`,
		create:    `INSERT INTO pawl_lock (version, day, state, name) SELECT ?, ?, ?, ? WHERE ` + now + ` < ? ON CONFLICT DO NOTHING`,
		swap:      `UPDATE pawl_lock SET version = ?, day = ?, state = ? WHERE name = ? AND version = ? AND ` + now + ` < ?`,
		probe:     `UPDATE pawl_lock SET version = version WHERE name = ? AND 0`,
		unblock:   sqliteUnblock,
		held:      `UPDATE pawl_lock SET version = version WHERE name = ? RETURNING state`,
		listFrom:  list + `>= ? ORDER BY name LIMIT ?`,
		listAfter: list + `> ? ORDER BY name LIMIT ?`,
		sweep:     `DELETE FROM pawl_lock WHERE name IN (SELECT name FROM pawl_lock WHERE day < unixepoch() / 86400 LIMIT 1000)`,
	}
}
