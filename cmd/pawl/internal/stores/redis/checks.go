package redis

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	redisVersion       = "REDIS-VERSION"
	redisRole          = "REDIS-ROLE"
	redisNodes         = "REDIS-NODES"
	redisSlots         = "REDIS-SLOTS"
	redisWrites        = "REDIS-WRITES"
	redisACL           = "REDIS-ACL"
	redisScripting     = "REDIS-SCRIPTING"
	redisScriptCache   = "REDIS-SCRIPT-CACHE"
	redisPubSub        = "REDIS-PUBSUB"
	redisEviction      = "REDIS-EVICTION"
	redisClients       = "REDIS-CLIENTS"
	redisMemory        = "REDIS-MEMORY"
	redisAOF           = "REDIS-AOF"
	redisFsync         = "REDIS-AOF-FSYNC"
	redisRDB           = "REDIS-RDB"
	redisQuarantine    = "REDIS-QUARANTINE"
	redisReplicas      = "REDIS-REPLICAS"
	redisFailover      = "REDIS-FAILOVER"
	redisClock         = "REDIS-CLOCK"
	redisStep          = "REDIS-CLOCK-STEP"
	redisKeys          = "REDIS-KEYS"
	redisRetention     = "REDIS-RETENTION"
	quorumSize         = "QUORUM-SIZE"
	quorumNodes        = "QUORUM-NODES"
	quorumIndependence = "QUORUM-INDEPENDENCE"
	quorumMachines     = "QUORUM-MACHINES"
	quorumSettings     = "QUORUM-SETTINGS"
	quorumClocks       = "QUORUM-CLOCKS"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: redisVersion, What: "the server is Redis 7.0, Valkey 7.2 or later", Text: `
Redis 6 keeps locks, with two limits, so the doctor warns. Its scripts ignore min-replicas-to-write, and in a cluster its waiters poll.

A server before Redis 6 refuses the scripts. Upgrade it, or use another one for locks.

Kvrocks and Dragonfly only speak the protocol of Redis, so the doctor warns. Test such a server with pawl verify.`},

		{ID: redisRole, What: "the server is a master", Text: `
A replica takes no writes, and so no locks. It also tells of locks later than its master does.

Give the URL of the master, or redis+sentinel:// and redis+cluster://, which find it after each failover. A server of a cluster has a part of the keys
only, and refuses the locks whose keys are elsewhere: there it takes redis+cluster://.

A balancer or a DNS name must lead to one master, because each of two would grant the same lock. The doctor compares the servers of twelve
connections. It misses a balancer that always sends this machine to the same server.`},

		{ID: redisNodes, What: "each server that Sentinel or the cluster announces answers", Text: `
The URL names some servers, and they announce the others. A client connects to the announced address. If the servers are in containers or behind
NAT, that address may work between them and not from here. Then announce one that clients can reach:

    CONFIG SET cluster-announce-ip ADDRESS
    CONFIG SET replica-announce-ip ADDRESS

Sentinel announces a master under the address in its line sentinel monitor. If the address is right, the server is down or frozen: see its log.

The check also fails if the hosts of the URL belong to two clusters, or watch two unrelated masters. pawl refuses such a URL.`},

		{ID: redisSlots, What: "no slot of the cluster is half moved", Text: `
While a slot moves to another master, its locks can't be acquired, renewed or released. A move takes a moment. If the program that moves slots
was interrupted, the slot stays half moved, and the cluster still calls its state ok. Unless somebody is moving slots right now, run:

    redis-cli --cluster fix HOST:PORT`},

		{ID: redisWrites, What: "the server takes writes", Text: `
A server that is up and answers may still refuse all writes, and so all locks: because its disk is full, a snapshot has failed, replicas are missing, or
memory has run out. The finding has the server's own words. Nothing is written for this check: the server judges a script that may write, and does not.

Mend what the server names, and see its log for more. Holders renew and release while only memory is short; otherwise they lose their locks, too.`},

		{ID: redisACL, What: "the user may run what pawl runs, on the keys that it uses", Text: `
pawl keeps a lock in the key lock:NAME and what belongs to it in keys that begin with pawl. The user needs some thirty commands
on both. Without one of them a lock may be refused, or not be renewed, or nobody may be able to wait for it.

The finding names what is missing, as ACL SETUSER takes it. docs/internals/protocol.md has the whole rule. After that run ACL SAVE, or CONFIG
REWRITE if the users are in redis.conf. Nothing is tried for this check: the server is asked whether it would permit it.`},

		{ID: redisScripting, What: "the server runs scripts", Text: `
Each operation on a lock is one script, so that nothing comes between its steps. Without EVAL and EVALSHA there are no locks.

    ACL SETUSER locker +eval +evalsha

Some hosted servers, and some proxies before a server, have no scripts, or none that may call TIME. Use another server there.`},

		{ID: redisScriptCache, What: "the server's cache of scripts stays small", Text: `
pawl has a handful of scripts, which a server remembers until it restarts. Thousands come from a program that writes values into the text of
its scripts, in place of passing them as arguments. They take memory that nothing frees, and in the end locks are refused for want of it. Newer servers
keep the latest five hundred, and forget those of pawl as well: it sends them again, which costs each operation a round trip.

Find the program with MONITOR, and then:

    SCRIPT FLUSH
    CONFIG RESETSTAT`},

		{ID: redisPubSub, What: "the server can wake waiters", Text: `
A release calls the next in the queue through a channel that begins with pawl:. Without the right to listen or to publish, waiting works by asking
again and again: each hand-over takes up to half a second longer, and the server has more to do.

    ACL SETUSER locker +subscribe +publish &pawl:*

On a cluster the commands are ssubscribe, sunsubscribe and spublish.`},

		{ID: redisEviction, What: "the server never drops a key to save memory", Text: `
With any other maxmemory-policy than noeviction a full server deletes keys that it takes for a cache, a lock that somebody holds among
them, or the period of a job that has run. So after the first eviction pawl grants no more locks there.
Without the right +info it can't tell, and two can work at once.

    CONFIG SET maxmemory-policy noeviction
    CONFIG REWRITE

A server that has to be a cache should be another one than that of the locks. If you have no other, allow_eviction=true in the URL goes on
locking after an eviction. Two can then hold a lock, and a job can run twice in its period. So the doctor warns, and --require exclusive refuses.
Guards and Redlock stay strict.`},

		{ID: redisClients, What: "the server takes more clients", Text: `
A server closes each new connection beyond maxclients, which is 10000 unless set. Each pawl run that waits for a lock has two connections, so that five
thousand of them fill a server. The others can't get, renew or release a lock then, once they have to connect again.

    CONFIG SET maxclients 20000

The server may need a higher limit of open files for that: its log says so.`},

		{ID: redisMemory, What: "there is memory left for new locks", Text: `
A server that has reached maxmemory refuses new locks. Those that are held can still be renewed and released.

    CONFIG SET maxmemory 2gb

Or find out what fills it: redis-cli --bigkeys.`},

		{ID: redisAOF, What: "the server writes what it grants to disk", Text: `
Without an append-only file a server that restarts has forgotten the locks that were held, or has those of its last snapshot. Another process gets
a lock that is still held; the holder learns it with the next renewal. Either write everything to disk, which slows all writes to this server,

    CONFIG SET appendonly yes
    CONFIG SET appendfsync always
    CONFIG REWRITE

or have a restarted server wait until all leases of before are over: quarantine=60s in the URL of all clients, see REDIS-QUARANTINE.

Redis 7 and Valkey 8 load the file with the default user's permissions, and skip the locks that this user may not write. To disable the user, write
"user default off ~* +@all". The doctor checks this only if your user has +acl|dryrun.`},

		{ID: redisFsync, What: "a grant is on disk before it is answered", Text: `
With appendfsync everysec a crash of the machine loses up to two seconds of grants, with no up to half a minute. Only always writes first and answers
then, and that only with no-appendfsync-on-rewrite no, or nothing is flushed while the file is rewritten.

    CONFIG SET appendfsync always
    CONFIG SET no-appendfsync-on-rewrite no
    CONFIG REWRITE

Each write then waits for the disk: some ten microseconds to some milliseconds. A quarantine does without, see REDIS-QUARANTINE. CONFIG is
often closed on hosted servers; then their console says how they are set.`},

		{ID: redisRDB, What: "snapshots do not fail", Text: `
When a snapshot can't be written, a server refuses all writes until one can, unless it is told otherwise: nobody gets a lock, and holders lose theirs.
The log of the server has the reason. Mostly the disk is full, or vm.overcommit_memory is 0 and there is no memory for a fork.

    BGSAVE

A snapshot alone does not keep locks: it is minutes old when it is needed. See REDIS-AOF.`},

		{ID: redisQuarantine, What: "a server that lost its data grants nothing for a while", Text: `
With quarantine=60s in the URL a server that was restarted, flushed or promoted grants nothing until all leases of before have ended. It costs
an outage of that time for new locks, also on a new database. It is also the longest --ttl, --min-hold and --every, so give long jobs a
separate prefix without a quarantine. All clients of a prefix must use the same quarantine.

    pawl run --url 'redis://host?quarantine=60s' ...

To change it, stop all clients, wait until their locks have expired, and delete the key pawl.node:PREFIX, by default pawl.node:lock:.

It needs the right to INFO. A cluster has no quarantine.`},

		{ID: redisReplicas, What: "a master that was cut off from its replicas stops granting", Text: `
Replicas get a write after it was answered. A master that has lost them goes on granting what its successor grants as well, until it
learns that it has been replaced. With these settings it stops:

    CONFIG SET min-replicas-to-write 1
    CONFIG SET min-replicas-max-lag 10
    CONFIG REWRITE

A replica that is promoted may still lack the last locks. Against that there is a quarantine, which has to cover the longest TTL and that lag.`},

		{ID: redisFailover, What: "a replica takes over when the master dies", Text: `
Replicas don't replace a master by themselves. Sentinels do, of which a majority has to agree, so that there ought to be three on three machines; and
so do the masters of a cluster. pawl finds the new master with redis+sentinel:// and redis+cluster:// only.

A failover can lose locks: see REDIS-REPLICAS and REDIS-QUARANTINE. Where that must not be, choose a quorum, etcd or ZooKeeper (docs/stores/README.md).`},

		{ID: redisClock, What: "the clocks of the servers and of this machine agree", Text: `
A lock ends on the wall clock of its server. Clocks that differ are harmless until somebody sets them right: a step forward ends locks that are
held, a step back lets those of the dead live on. The servers of a quorum have no vote if they are more than half a second from the others.

Run chrony, or systemd-timesyncd, on all machines. They slew a clock that is nearly right and set one that is not, so let the server start after
time-sync.target.`},

		{ID: redisStep, What: "no clock jumps during the check", Text: `
The clocks of the servers are read at the beginning and at the end of the examination, and compared with the time that has passed. What they say
beyond that is a clock that was set, or one that runs at another rate: locks end too early or too late by as much.

Look for two programs that both set the clock, for a virtual machine whose host does, and for chronyd with makestep at any time. A step
between two examinations is not seen.`},

		{ID: redisKeys, What: "the number of locks is small, and each has a TTL", Text: `
Every lock of pawl has a time limit. A key that begins with lock: and has none was made by another program, which has died, or forgot EXPIRE
after SETNX. It is held for ever. Look at it with pawl show NAME, and end it with pawl force-release.

At most ten thousand keys of the server are looked at, with SCAN. In a store of millions of others pawl ls and completion are slow: give the locks
a server, or a database number, of their own.`},

		{ID: redisRetention, What: "released keys leave the server's memory", Text: `
The server keeps the last token of a released key for a day, if the key is among the first hundred that a process uses. Other tokens go after ten
seconds, and one counter for each hash slot stands in for them. retention=day or retention=short in the URL chooses one time for all keys.

Clients before version 0.4.0 don't read those counters, and neither does a user whose ACL hides them. If the server's clock is set back, such a client
can get a lower token than an earlier holder had. So give retention=day to all new clients while they share many keys with such clients.

A user without the counters keeps each token for a day. To let it use them:

    ACL SETUSER locker ~pawl.*

A proxy that shards keys in its own way may refuse the counters too. The servers of a quorum always keep the day.`},

		{ID: quorumSize, What: "there are three, five or seven servers", Text: `
Each lock needs a majority. Of three servers one may be lost, of five two. An even number is no better than one server less, and two are worse than
one: pawl refuses both.

Add a server, or take one out of the URL of all clients. To change a quorum stop all clients, and wait for the longest TTL: docs/stores/redlock.md.`},

		{ID: quorumNodes, What: "all servers of the quorum answer", Text: `
Locks work while a majority answers. With a minority gone they still do, and the next loss may end that.

See why the server is silent: its machine, its log, a firewall. The checks of the others go on.`},

		{ID: quorumIndependence, What: "each vote comes from a server of its own", Text: `
A server under two names votes twice, a replica votes as its master did, and a cluster may move a lock away from its vote. Then two clients can both
have a majority, and hold the same lock. pawl refuses such servers when it sees them.

Give each vote a server that follows no other: REPLICAOF NO ONE on a replica, or another address in the URL.`},

		{ID: quorumMachines, What: "the servers are on different machines", Text: `
A quorum survives the loss of a minority of its servers. Those on one machine are lost together, and have the same clock: three on one are no better
than a single server.

Run each on a machine, and behind a power supply, of its own. Only the addresses are compared: two virtual machines on one host are not seen.`},

		{ID: quorumSettings, What: "the servers are set up alike, and so are their clients", Text: `
A quorum is as good as its weakest majority, so that one server that evicts or forgets takes the place of the one that may be lost.

Clients that name different servers, write them in another way, or have another quarantine don't have the same majorities, and may hold the same
lock. The servers keep a hash of what their clients say, pawl.quorum:lock:, and refuse others. After a change that is meant, stop all clients, wait for the
longest TTL and delete that key on all servers. With a quarantine, delete pawl.node:lock: too.`},

		{ID: quorumClocks, What: "the clocks of the servers agree", Text: `
A server whose clock is more than half a second from those of the others has no vote. After a loss of data, tokens rise only if the clocks are within a second
of each other.

Run chrony on all of them, with the same sources.`},
	}
}
