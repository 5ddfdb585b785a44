package database

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	sqlTables      = "SQL-TABLES"
	sqlRole        = "SQL-ROLE"
	sqlFlush       = "SQL-FLUSH"
	sqlReplicas    = "SQL-REPLICAS"
	sqlConnections = "SQL-CONNECTIONS"
	sqlClock       = "SQL-CLOCK"
	sqlKeys        = "SQL-KEYS"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: sqlTables, What: "the tables of the locks are there, and the user may write to them", Text: `
Locks are rows of the table pawl_lock. On MySQL and MariaDB there is also pawl_turn. pawl never creates them in your database by itself. This does:

    pawl sql --dialect postgres | psql DATABASE
    pawl sql --dialect mysql | mysql DATABASE

The user of the URL needs the rights to SELECT, INSERT, UPDATE and DELETE. Nothing is written for this check: the server explains how it would write.`},

		{ID: sqlRole, What: "the server takes writes", Text: `
A replica takes no writes, and so no locks. A primary can be set to read only, too. A replica of MySQL or MariaDB takes writes unless
read_only is on, and pawl refuses it. If two primaries replicate each other and all clients use the same one, give pawl_lock the comment 'pawl: one writer'.

Give the URL of the primary, or an address that follows it after a failover.

The hosts of a PostgreSQL URL must be one primary and its standbys. The doctor asks each address of each host, and fails if two different servers
take writes. On MySQL it fails if the name in the URL has the addresses of two unrelated servers. It warns of an address that it could not compare.`},

		{ID: sqlFlush, What: "a grant is on disk before it is answered", Text: `
If the server answers before a commit is on disk, a crash forgets the latest locks. Then another process gets a lock that is still held.

PostgreSQL needs fsync=on. There synchronous_commit=off does no harm, because pawl turns it on for its own writes. MySQL and MariaDB need two settings, the
second one only if there is a binary log:

    SET GLOBAL innodb_flush_log_at_trx_commit = 1
    SET GLOBAL sync_binlog = 1

Put them into the configuration of the server as well. Otherwise they are gone after a restart.

pawl refuses locks in an UNLOGGED table, with innodb_flush_log_at_trx_commit = 0, and with an engine other than InnoDB. To accept the risk of the first two,
give the table pawl_lock the comment 'pawl: not durable'.`},

		{ID: sqlReplicas, What: "a replica that takes over has all locks", Text: `
Most replicas get a commit after it was answered. If such a replica takes over, it may lack the latest locks, and another process gets a lock that is still
held. On PostgreSQL let each commit wait for a replica, and fail over only to one that has it:

    ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'
    SELECT pg_reload_conf()

Have two replicas for that: with none left, no commit ends. Semi-synchronous replication of MySQL and MariaDB waits too, but gives up after a timeout.

Or let the data refuse late writes: sqlstore.Held (docs/guides/fencing.md).`},

		{ID: sqlConnections, What: "the server takes more connections", Text: `
A server refuses each connection beyond max_connections. Then processes that have to connect again can't get, renew or release a lock. Each pawl run has
one or two connections.

Raise max_connections, or put a pooler such as PgBouncer before the server. On PostgreSQL the new number counts after a restart.`},

		{ID: sqlClock, What: "the clocks of the server and of this machine agree", Text: `
A lock ends on the wall clock of the server. A clock that is wrong does no harm until somebody sets it right: a step forward ends locks that are held.

Run chrony, or systemd-timesyncd, on the server.`},

		{ID: sqlKeys, What: "released keys leave few rows", Text: `
A released key keeps its row for one to two days. Then clients remove it when they make new keys. The doctor warns from a million rows on.

Locks still work then, but the table takes room on the disk and in backups, and pawl ls gets slow. Give pawl ls a prefix, or use fewer keys.`},
	}
}
