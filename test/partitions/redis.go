//go:build linux

package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/test/partitions/journal"
)

// maxLag is how long a master under Sentinel accepts writes after it has lost its replicas.
const maxLag = 3 * time.Second

// failoverPause is how long a promoted master grants nothing with the default quarantine.
const failoverPause = 41 * time.Second

func singleRedis() store {
	return store{
		name: "redis", servers: 1, clients: []string{"rueidis", "ioredis"},
		url:   func(servers []host) string { return "redis://" + addrs(servers, clientPort) },
		start: func(h host, _ []host) error { return startRedis(h, "") },
	}
}

func redlock() store {
	s := singleRedis()
	s.name, s.servers, s.clients = "redlock", 3, []string{"rueidis"}
	s.url = func(servers []host) string {
		return fmt.Sprintf("redlock+redis://%s?quarantine=%v", addrs(servers, clientPort), ttl)
	}
	return s
}

// sentinel has the default settings of Redis and of pawl, and the clients that open a URL.
func sentinel() store {
	s := sentinelWith("", "")
	s.clients, s.pause = []string{"rueidis"}, failoverPause
	return s
}

// sentinelOwnClient adds ioredis. A user's own client relies on the master to stop by itself.
func sentinelOwnClient() store {
	s := sentinelWith("", fmt.Sprintf("min-replicas-to-write 1\nmin-replicas-max-lag %d\n", maxLag/time.Second))
	s.name, s.clients, s.pause = "sentinel-own-client", []string{"ioredis"}, failoverPause
	return s
}

// sentinelControl has no quarantine, so nothing stops a master that is cut off.
func sentinelControl() store {
	s := sentinelWith("?quarantine=off", "")
	s.name, s.clients, s.control = "sentinel-control", []string{"rueidis"}, true
	return s
}

// sentinelWith has a Redis server and a sentinel on each of three hosts.
func sentinelWith(query, settings string) store {
	return store{
		name: "sentinel", servers: 3,
		url: func(servers []host) string {
			return "redis+sentinel://" + addrs(servers, extraPort) + "/locks" + query
		},
		start: func(h host, servers []host) error {
			master, role := fmt.Sprint(servers[0].ip(), " ", clientPort), ""
			if h != servers[0] {
				role = "replicaof " + master + "\n"
			}
			conf := fmt.Sprintf("port %d\nprotected-mode no\nsentinel monitor locks %s 2\nsentinel down-after-milliseconds locks %d\nsentinel failover-timeout locks %d\n",
				extraPort, master, ttl.Milliseconds()/3, ttl.Milliseconds())
			return errors.Join(startRedis(h, settings+role), h.createFile("sentinel.conf", conf), h.start("redis-server", "sentinel.conf", "--sentinel"))
		},
		prepare: func(servers []host) error {
			return awaitRedis(servers, extraPort, "INFO sentinel", "slaves=2,sentinels=3")
		},
		leads: func(h host) bool { return currentReplicas(h) == 2 },
		healthy: func(h host) bool {
			return replicates(h) && strings.Contains(askRedis(h, extraPort, "SENTINEL CKQUORUM locks"), "OK 3 usable")
		},
	}
}

// cluster has three masters, each with a replica. Its leader is the master of the contended key.
func cluster() store {
	return store{
		name: "cluster", servers: 6, clients: []string{"ioredis"}, failoverLosesLocks: true,
		url: func(servers []host) string { return "redis+cluster://" + addrs(servers[:3], clientPort) },
		start: func(h host, _ []host) error {
			return startRedis(h, fmt.Sprintf("cluster-enabled yes\ncluster-port %d\ncluster-node-timeout %d\n", peerPort, ttl.Milliseconds()/4))
		},
		prepare: func(servers []host) error {
			if err := awaitRedis(servers, clientPort, "PING", "PONG"); err != nil {
				return err
			}
			nodes := strings.Split(addrs(servers, clientPort), ",")
			return servers[0].run(slices.Concat([]string{"redis-cli", "--cluster", "create"}, nodes, []string{"--cluster-replicas", "1", "--cluster-yes"})...)
		},
		leads: func(h host) bool {
			return strings.HasPrefix(askRedis(h, clientPort, "EXISTS lock:"+journal.Contended), ":")
		},
		healthy: func(h host) bool {
			return replicates(h) && !strings.Contains(askRedis(h, clientPort, "CLUSTER NODES"), "fail")
		},
	}
}

func startRedis(h host, settings string) error {
	conf := fmt.Sprintf("port %d\nprotected-mode no\nsave \"\"\nappendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0\n", clientPort)
	return errors.Join(h.createFile("redis.conf", conf+settings), h.start("redis-server", "redis.conf"))
}

// replicates reports whether h is a master with a replica, or a replica with a master.
func replicates(h host) bool {
	return currentReplicas(h) > 0 || strings.Contains(askRedis(h, clientPort, "INFO replication"), "master_link_status:up")
}

// currentReplicas counts the replicas that have just acknowledged. A replaced master lists its former
// replicas as online for another minute.
func currentReplicas(h host) int {
	return len(regexp.MustCompile(`state=online,offset=\d+,lag=[01]\b`).FindAllString(askRedis(h, clientPort, "INFO replication"), -1))
}

// awaitRedis waits until every server's response to command contains want.
func awaitRedis(servers []host, port int, command, want string) error {
	return await(fmt.Sprintf("%q from %s", want, command), startLimit, func() bool {
		return !slices.ContainsFunc(servers, func(h host) bool { return !strings.Contains(askRedis(h, port, command), want) })
	})
}

func askRedis(h host, port int, command string) string {
	return ask(h.addr(port), command+"\r\nQUIT\r\n")
}
