package zookeeper

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	zooKeeperVersion  = "ZOOKEEPER-VERSION"
	zooKeeperEnsemble = "ZOOKEEPER-ENSEMBLE"
	zooKeeperTick     = "ZOOKEEPER-TICK"
	zooKeeperSession  = "ZOOKEEPER-SESSION"
	zooKeeperACL      = "ZOOKEEPER-ACL"
	zooKeeperKeys     = "ZOOKEEPER-KEYS"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: zooKeeperVersion, What: "the servers are 3.5 or later", Text: `
Each lock is a container, a node that goes away by itself when it is empty. ZooKeeper has them since 3.5.

The version comes from the command srvr, which servers permit unless 4lw.commands.whitelist says otherwise.`},

		{ID: zooKeeperEnsemble, What: "one server may fail, and the URL names all servers", Text: `
Locks need a majority of the servers. Of three one may be lost, of five two. The URL should name all of them, as pawl goes to another one if one is
silent: zk://h1,h2,h3. The check fails if the hosts are of two ensembles.`},

		{ID: zooKeeperTick, What: "pawl knows the servers' tickTime", Text: `
A follower tells its leader only every half a tick which sessions live. A holder therefore counts a tick less than its session, and needs to know how long
that is: 2 s, unless the URL says tick=. If the servers' is longer, pawl shortens its leases to fit. Older releases of pawl don't, and then two can hold one lock.

The servers tell it with the command conf, if 4lw.commands.whitelist permits, and else by the shortest session that they agree to.`},

		{ID: zooKeeperSession, What: "sessions are long enough for the TTL", Text: `
A lock is gone with the session of its holder. Its TTL can be no more than four fifths of a session less a tick. pawl asks for 40 s, or what session= in the URL
says, and the servers agree to 2 to 20 ticks unless zoo.cfg has minSessionTimeout and maxSessionTimeout.

    zk://h1,h2,h3?session=80s

The servers have to permit that: maxSessionTimeout=80000 in zoo.cfg.`},

		{ID: zooKeeperACL, What: "you may make and delete nodes where the locks are", Text: `
Locks are below /pawl, or the path of the URL. With a user in the URL, what pawl makes belongs to that user alone, and others can't use the same locks. ZooKeeper accepts any password, so a wrong one shows here, as missing rights.

The user needs the rights cdrw. The doctor tries them in a transaction that is sure to fail at its end, so it changes nothing.

    zkCli.sh -server HOST getAcl /pawl`},

		{ID: zooKeeperKeys, What: "released keys leave few nodes", Text: `
A released key leaves an empty node in the memory of each server. By default the servers delete 10,000 of them a minute. A client that makes many keys deletes
its own after 10 seconds, but short-lived processes and older pawl versions don't. The doctor warns from 20,000 nodes on.

To let the servers delete faster, start them with -Dznode.container.maxPerMinute=100000.`},
	}
}
