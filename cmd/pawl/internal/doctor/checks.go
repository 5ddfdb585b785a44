package doctor

import "strings"

// A Check is something that the doctor looks at.
type Check struct {
	ID   string // stable, for programs
	What string // in a few words
	Text string // why it matters and what to do
}

// Checks returns all checks, in the order in which a report has them.
func Checks() []Check { return append([]Check(nil), catalogue[:]...) }

// Explain returns the check with an ID, in whatever case it was typed.
func Explain(id string) (Check, bool) {
	for _, c := range catalogue {
		if strings.EqualFold(c.ID, id) {
			return c, true
		}
	}
	return Check{}, false
}

func order(id string) int {
	for i, c := range catalogue {
		if c.ID == id {
			return i
		}
	}
	return len(catalogue)
}

// A check is an index of the catalogue.
type check int

const (
	redisVersion check = iota
	redisRole
	redisWrites
	redisACL
	redisScripting
	redisScriptCache
	redisPubSub
	redisEviction
	redisMemory
	redisClients
	redisAOF
	redisFsync
	redisRDB
	redisQuarantine
	redisReplicas
	redisFailover
	redisClock
	redisStep
	redisKeys

	quorumSize
	quorumNodes
	quorumIndependence
	quorumMachines
	quorumSettings
	quorumClocks

	etcdVersion
	etcdMembers
	etcdHealth
	etcdACL
	etcdLease
	etcdSpace

	zooKeeperVersion
	zooKeeperEnsemble
	zooKeeperTick
	zooKeeperSession
	zooKeeperACL

	sqlTables
	sqlRole
	sqlFlush
	sqlReplicas
	sqlConnections
	sqlClock

	natsReplicas
	natsFlush

	fileSystem
	fileRights
	fileSpace

	memoryReach

	latency
	probe

	checks // how many there are
)

var catalogue = [checks]Check{
	redisVersion: {"REDIS-VERSION", "the server is Redis 7.0, Valkey 7.2 or later", `
The scripts that keep the locks need what Redis has had since 7.0: flags by which a lock can be released though memory has run
out, and channels that are at home in one part of a cluster. Valkey has had both from its first version, 7.2.

An older server refuses them. Upgrade it, or use another one for locks.`},

	redisRole: {"REDIS-ROLE", "the server is a master", `
A replica takes no writes, and so no locks. It also tells of locks later than its master does.

Give the URL of the master, or redis+sentinel:// and redis+cluster://, which find it after each failover. A server of a cluster has a part of the keys
only, and refuses the locks whose keys are elsewhere: there it takes redis+cluster://.`},

	redisWrites: {"REDIS-WRITES", "the server takes writes", `
A server that is up and answers may still refuse all writes, and so all locks: because its disk is full, a snapshot has failed, replicas are missing, or
memory has run out. The finding has the server's own words. Nothing is written for this check: the server judges a script that may write, and does not.

Mend what the server names, and see its log for more. Holders renew and release while only memory is short; otherwise they lose their locks, too.`},

	redisACL: {"REDIS-ACL", "the user may run what pawl runs, on the keys that it uses", `
pawl keeps a lock in the key lock:NAME and what belongs to it in keys that begin with pawl. The user needs some thirty commands
on both. Without one of them a lock may be refused, or not be renewed, or nobody may be able to wait for it.

The finding names what is missing, as ACL SETUSER takes it. docs/protocol.md has the whole rule. After that run ACL SAVE, or CONFIG
REWRITE if the users are in redis.conf. Nothing is tried for this check: the server is asked whether it would permit it.`},

	redisScripting: {"REDIS-SCRIPTING", "the server runs scripts", `
Each operation on a lock is one script, so that nothing comes between its steps. Without EVAL and EVALSHA there are no locks.

    ACL SETUSER locker +eval +evalsha

Some hosted servers, and some proxies before a server, have no scripts. Use another server there.`},

	redisScriptCache: {"REDIS-SCRIPT-CACHE", "the server does not gather scripts without end", `
pawl has a handful of scripts, which a server remembers until it restarts. Thousands come from a program that writes values into the text of
its scripts, in place of passing them as arguments. They take memory that nothing frees, and in the end locks are refused for want of it. Newer servers
keep the latest five hundred, and forget those of pawl as well: it sends them again, which costs each operation a round trip.

Find the program with MONITOR, and then:

    SCRIPT FLUSH
    CONFIG RESETSTAT`},

	redisPubSub: {"REDIS-PUBSUB", "those who wait can be woken", `
A release calls the next in the queue through a channel that begins with pawl:. Without the right to listen or to publish, waiting works by asking
again and again: each hand-over takes up to half a second longer, and the server has more to do.

    ACL SETUSER locker +subscribe +publish &pawl:*

On a cluster the commands are ssubscribe, sunsubscribe and spublish.`},

	redisEviction: {"REDIS-EVICTION", "the server never drops a key to save memory", `
With any other maxmemory-policy than noeviction a full server deletes keys that it takes for a cache, a lock that somebody holds among
them. The next one who asks gets it, and two work at once. The last fencing token of a lock can go the same way.

    CONFIG SET maxmemory-policy noeviction
    CONFIG REWRITE

A server that has to be a cache should be another one than that of the locks.`},

	redisClients: {"REDIS-CLIENTS", "the server takes more clients", `
A server closes each new connection beyond maxclients, which is 10000 unless set. Each pawl run that waits for a lock has two connections, so that five
thousand of them fill a server. The others can't get, renew or release a lock then, once they have to connect again.

    CONFIG SET maxclients 20000

The server may need a higher limit of open files for that: its log says so.`},

	redisMemory: {"REDIS-MEMORY", "there is memory left for new locks", `
A server that has reached maxmemory refuses new locks. Those that are held can still be renewed and released.

    CONFIG SET maxmemory 2gb

Or find out what fills it: redis-cli --bigkeys.`},

	redisAOF: {"REDIS-AOF", "the server writes what it grants to disk", `
Without an append-only file a server that restarts has forgotten the locks that were held, or has those of its last snapshot. Another process gets
a lock that is still held; the holder learns it with the next renewal. Either write everything to disk,

    CONFIG SET appendonly yes
    CONFIG SET appendfsync always
    CONFIG REWRITE

or have a restarted server wait until all leases of before are over: quarantine=60s in the URL of all clients, see REDIS-QUARANTINE.`},

	redisFsync: {"REDIS-AOF-FSYNC", "a grant is on disk before it is answered", `
With appendfsync everysec a crash of the machine loses up to two seconds of grants, with no up to half a minute. Only always writes first and answers
then, and that only with no-appendfsync-on-rewrite no, or nothing is flushed while the file is rewritten.

    CONFIG SET appendfsync always
    CONFIG SET no-appendfsync-on-rewrite no
    CONFIG REWRITE

Each write then waits for the disk: some ten microseconds to some milliseconds. A quarantine does without, see REDIS-QUARANTINE. CONFIG is
often closed on hosted servers; then their console says how they are set.`},

	redisRDB: {"REDIS-RDB", "snapshots do not fail", `
When a snapshot can't be written, a server refuses all writes until one can, unless it is told otherwise: nobody gets a lock, and holders lose theirs.
The log of the server has the reason. Mostly the disk is full, or vm.overcommit_memory is 0 and there is no memory for a fork.

    BGSAVE

A snapshot alone does not keep locks: it is minutes old when it is needed. See REDIS-AOF.`},

	redisQuarantine: {"REDIS-QUARANTINE", "a server that has forgotten grants nothing for a while", `
With quarantine=60s in the URL a server that was restarted, flushed or promoted grants nothing until all leases of before have ended. It costs
an outage of that time for new locks, and nothing otherwise. The time has to be the longest --ttl of all clients, and all clients have to give the same.

    pawl run --url 'redis://host?quarantine=60s' ...

It needs the right to INFO. A cluster has no quarantine.`},

	redisReplicas: {"REDIS-REPLICAS", "a master that was cut off from its replicas stops granting", `
Replicas get a write after it was answered. A master that has lost them goes on granting what its successor grants as well, until it
learns that it has been replaced. With these settings it stops:

    CONFIG SET min-replicas-to-write 1
    CONFIG SET min-replicas-max-lag 10
    CONFIG REWRITE

A replica that is promoted may still lack the last locks. Against that there is a quarantine, which has to cover the longest TTL and that lag.`},

	redisFailover: {"REDIS-FAILOVER", "somebody takes over when the master dies", `
Replicas don't replace a master by themselves. Sentinels do, of which a majority has to agree, so that there ought to be three on three machines; and
so do the masters of a cluster. pawl finds the new master with redis+sentinel:// and redis+cluster:// only.

A failover can lose locks: see REDIS-REPLICAS and REDIS-QUARANTINE. Where that must not be, choose a quorum, etcd or ZooKeeper (docs/choosing.md).`},

	redisClock: {"REDIS-CLOCK", "the clocks of the servers and of this machine agree", `
A lock ends on the wall clock of its server. Clocks that differ are harmless until somebody sets them right: a step forward ends locks that are
held, a step back lets those of the dead live on. The servers of a quorum have no vote if they are more than half a second from the others.

Run chrony, or systemd-timesyncd, on all machines. They slew a clock that is nearly right and set one that is not, so let the server start after
time-sync.target.`},

	redisStep: {"REDIS-CLOCK-STEP", "no clock is set while one looks", `
The clocks of the servers are read at the beginning and at the end of the examination, and compared with the time that has passed. What they say
beyond that is a clock that was set, or one that runs at another rate: locks end too early or too late by as much.

Look for two programs that both set the clock, for a virtual machine whose host does, and for chronyd with makestep at any time. A step
between two examinations is not seen.`},

	redisKeys: {"REDIS-KEYS", "the store of locks is small, and each lock ends", `
Every lock of pawl has a time limit. A key that begins with lock: and has none was made by another program, which has died, or forgot EXPIRE
after SETNX. It is held for ever. Look at it with pawl show NAME, and end it with pawl force-release.

At most ten thousand keys of the server are looked at, with SCAN. In a store of millions of others pawl ls and completion are slow: give the locks
a server, or a database number, of their own.`},

	quorumSize: {"QUORUM-SIZE", "the servers are three, five or seven", `
Each lock needs a majority. Of three servers one may be lost, of five two. An even number is no better than one server less, and two are worse than
one: pawl refuses both.

Add a server, or take one out of the URL of all clients. To change a quorum stop all clients, and wait for the longest TTL: docs/redlock.md.`},

	quorumNodes: {"QUORUM-NODES", "all servers of the quorum answer", `
Locks work while a majority answers. With a minority gone they still do, and the next loss may end that.

See why the server is silent: its machine, its log, a firewall. The checks of the others go on.`},

	quorumIndependence: {"QUORUM-INDEPENDENCE", "each vote comes from a server of its own", `
A server under two names votes twice, a replica votes as its master did, and a cluster may move a lock away from its vote. Then two clients can both
have a majority, and hold the same lock. pawl refuses such servers when it sees them.

Give each vote a server that follows no other: REPLICAOF NO ONE on a replica, or another address in the URL.`},

	quorumMachines: {"QUORUM-MACHINES", "the servers are on different machines", `
A quorum survives the loss of a minority of its servers. Those on one machine are lost together, and have the same clock: three on one are no better
than a single server.

Run each on a machine, and behind a power supply, of its own. Only the addresses are compared: two virtual machines on one host are not seen.`},

	quorumSettings: {"QUORUM-SETTINGS", "the servers are set up alike, and so are their clients", `
A quorum is as good as its weakest majority, so that one server that evicts or forgets takes the place of the one that may be lost.

Clients that name different servers, write them in another way, or have another quarantine don't have the same majorities, and may hold the same
lock. The servers keep a hash of what their clients say, pawl.quorum:lock:, and refuse others. After a change that is meant, stop all clients, wait for the
longest TTL and delete that key on all servers.`},

	quorumClocks: {"QUORUM-CLOCKS", "the clocks of the servers agree", `
A server whose clock is more than half a second from those of the others has no vote. After a loss of data, tokens rise only if the clocks are within a second
of each other.

Run chrony on all of them, with the same sources.`},

	etcdVersion: {"ETCD-VERSION", "the release keeps leases when its leader changes", `
Releases before 3.4.38, 3.5.23 and 3.6.5 may confirm a lease that has been revoked, or revoke one that has been renewed, when the leader changes. Then two hold
one lock. 3.5.0 to 3.5.2 can also lose data. Debian 12 has 3.4.23.

Upgrade the members one after the other, to the latest release of the same series first.`},

	etcdMembers: {"ETCD-MEMBERS", "a member can be lost, and the URL names them all", `
Locks need a majority of the members. Of three one may be lost, of five two; an even number is no better than one less.

    etcdctl member list
    etcdctl member add NAME --peer-urls=http://HOST:2380

The URL should name all members, as pawl asks another one if one is silent: etcd://h1,h2,h3.`},

	etcdHealth: {"ETCD-HEALTH", "each member that the URL names answers", `
Locks work while a majority of the members answers. A request that meets a silent one takes longer.

    etcdctl endpoint health --cluster`},

	etcdACL: {"ETCD-ACL", "the user may read and write the keys of locks", `
Locks are in the keys that begin with the path of the URL: etcd://user@host/locks/ keeps them in locks/. Without a path that is all keys, as etcdctl lock
has it.

    etcdctl role add locker
    etcdctl role grant-permission locker readwrite --prefix=true locks/
    etcdctl user grant-role USER locker

Nothing is written for this check: the servers judge a transaction that can never be carried out.`},

	etcdLease: {"ETCD-LEASE", "the servers grant leases as short as the TTL", `
A lock hangs on a lease, which lasts whole seconds, and no less than one and a half election timeouts: 2 s by default. A shorter TTL is
raised to that, so that others wait longer for a holder that has died. A new leader begins all leases anew.

Use a longer --ttl, or give the servers a shorter --election-timeout if their network is fast. Only --probe asks for a lease.`},

	etcdSpace: {"ETCD-SPACE", "there is room for new keys", `
Once its space is used up, etcd raises an alarm and takes no writes: locks can be neither taken nor released, and those that are held end.

    etcdctl endpoint status --write-out=table --cluster
    etcdctl compact REVISION
    etcdctl defrag --cluster
    etcdctl alarm disarm

To keep it from coming back start the members with --auto-compaction-retention=1h.`},

	zooKeeperVersion: {"ZOOKEEPER-VERSION", "the servers are 3.5 or later", `
Each lock is a container, a node that goes away by itself when it is empty. ZooKeeper has them since 3.5.

The version comes from the command srvr, which servers permit unless 4lw.commands.whitelist says otherwise.`},

	zooKeeperEnsemble: {"ZOOKEEPER-ENSEMBLE", "a server can be lost, and the URL names them all", `
Locks need a majority of the servers. Of three one may be lost, of five two. The URL should name all of them, as pawl goes to another one if one is
silent: zk://h1,h2,h3.`},

	zooKeeperTick: {"ZOOKEEPER-TICK", "pawl knows the servers' tickTime", `
A follower tells its leader only every half a tick which sessions live. A holder therefore counts a tick less than its session, and needs to know how long
that is: 2 s, unless the URL says tick=. If the servers' is longer, a session may end while the holder still relies on it, and two hold one lock.

The servers tell it with the command conf, if 4lw.commands.whitelist permits, and else by the shortest session that they agree to.`},

	zooKeeperSession: {"ZOOKEEPER-SESSION", "sessions are long enough for the TTL", `
A lock is gone with the session of its holder. Its TTL can be no more than four fifths of a session less a tick. pawl asks for 40 s, or what session= in the URL
says, and the servers agree to 2 to 20 ticks unless zoo.cfg has minSessionTimeout and maxSessionTimeout.

    zk://h1,h2,h3?session=80s

The servers have to permit that: maxSessionTimeout=80000 in zoo.cfg.`},

	zooKeeperACL: {"ZOOKEEPER-ACL", "you may make and delete nodes where the locks are", `
Locks are below /pawl, or the path of the URL. With a user in the URL, what pawl makes belongs to that user alone, and others can't use the same locks.

    zkCli.sh -server HOST getAcl /pawl`},

	sqlTables: {"SQL-TABLES", "the tables of the locks are there, and the user may write to them", `
Locks are rows of the table pawl_lock. On MySQL and MariaDB there is also pawl_turn. pawl never creates them in your database by itself. This does:

    pawl sql --dialect postgres | psql DATABASE
    pawl sql --dialect mysql | mysql DATABASE

The user of the URL needs the rights to SELECT, INSERT, UPDATE and DELETE. Nothing is written for this check: the server explains how it would write.`},

	sqlRole: {"SQL-ROLE", "the server takes writes", `
A replica takes no writes, and so no locks. A primary can be set to read only, too.

Give the URL of the primary, or an address that follows it after a failover.`},

	sqlFlush: {"SQL-FLUSH", "a grant is on disk before it is answered", `
If the server answers before a commit is on disk, a crash forgets the latest locks. Then another process gets a lock that is still held.

PostgreSQL needs fsync=on. There synchronous_commit=off does no harm, because pawl turns it on for its own writes. MySQL and MariaDB need two settings, the
second one only if there is a binary log:

    SET GLOBAL innodb_flush_log_at_trx_commit = 1
    SET GLOBAL sync_binlog = 1

Put them into the configuration of the server as well. Otherwise they are gone after a restart.`},

	sqlReplicas: {"SQL-REPLICAS", "a replica that takes over has all locks", `
Most replicas get a commit after it was answered. If such a replica takes over, it may lack the latest locks, and another process gets a lock that is still
held. On PostgreSQL let each commit wait for a replica, and fail over only to one that has it:

    ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'
    SELECT pg_reload_conf()

Have two replicas for that: with none left, no commit ends. Semi-synchronous replication of MySQL and MariaDB waits too, but gives up after a timeout.

Or let the data refuse late writes: sqlstore.Held (docs/fencing.md).`},

	sqlConnections: {"SQL-CONNECTIONS", "the server takes more connections", `
A server refuses each connection beyond max_connections. Then processes that have to connect again can't get, renew or release a lock. Each pawl run has
one or two connections.

Raise max_connections, or put a pooler such as PgBouncer before the server. On PostgreSQL the new number counts after a restart.`},

	sqlClock: {"SQL-CLOCK", "the clocks of the server and of this machine agree", `
A lock ends on the wall clock of the server. A clock that is wrong does no harm until somebody sets it right: a step forward ends locks that are held.

Run chrony, or systemd-timesyncd, on the server.`},

	natsReplicas: {"NATS-REPLICAS", "a server can be lost, and the others have the locks", `
The locks are in the bucket pawl. In a cluster one server has it, unless the first client asked for more. While that server is down, nobody gets or renews
a lock. Of three servers one may be lost, of five two.

    nats stream edit KV_pawl --replicas 3

Before the first lock it is enough to write nats://h1,h2,h3?replicas=3.`},

	natsFlush: {"NATS-FLUSH", "a grant is on disk before it is answered", `
A server that is killed keeps its locks. One whose machine loses power may forget the last two minutes, and then another process gets a lock that is still
held. Let it write to the disk at once, in its configuration:

    jetstream {
      sync_interval: always
    }

Clients can't see that setting. If the server has a monitoring port, curl http://HOST:8222/varz shows sync_always.`},

	fileSystem: {"FILE-SYSTEM", "the directory is on a local disk", `
Locks of files on NFS, SMB and the like may reach further than this machine, or not as far as one thinks: whether two machines exclude each other can't be known. pawl
refuses such a directory. One in memory (tmpfs) works, and forgets its tokens with a reboot: they go on from the clock then.

Give another directory, --url file:///var/lib/pawl, say. For several machines take another store.`},

	fileRights: {"FILE-RIGHTS", "you may write to the directory, and not everybody may", `
All who may write to the directory can take, break and damage every lock in it. pawl makes it for its owner alone.

    chmod 700 DIRECTORY

Several users can share locks in a directory that belongs to a group of theirs. Each lock gets the rights of the directory:

    sudo install -d -m 2770 -g GROUP DIRECTORY`},

	fileSpace: {"FILE-SPACE", "there is room for new locks", `
Each lock takes a file of 4 KiB. On a full disk new locks are refused, and those that are held can't be renewed.

    df -h DIRECTORY; df -i DIRECTORY`},

	memoryReach: {"MEMORY-REACH", "locks in memory are seen by one process", `
mem:// is for trials. Another pawl has locks of its own, so that two commands never exclude each other.

Leave --url away for locks among all processes of this machine.`},

	latency: {"LATENCY", "the store answers fast enough for the TTL", `
A lock is renewed every third of its TTL. If an answer takes nearly as long, one that is lost or late costs the lock, and with it the work.

Use a longer --ttl, or a store that is nearer. Look also for commands that keep the store busy: SLOWLOG GET on Redis.`},

	probe: {"PROBE", "a lock can be taken, renewed and released", `
Only with --probe. It takes the lock pawl-doctor/ and a random name, which nobody else uses, renews it and releases it. If that fails while all else
is in order, the message is that of the store.`},
}
