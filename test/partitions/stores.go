//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	clientPort = 25000 + iota
	peerPort
	extraPort // a sentinel, ZooKeeper's elections, or NATS's monitoring
)

// A store describes one set-up: its servers, and the clients that can use it.
type store struct {
	name    string
	servers int
	clients []string // kinds other than "go" and "cli"

	url     func(servers []host) string
	start   func(h host, servers []host) error // also after a reboot
	prepare func(servers []host) error         // optional; runs once, after all have started
	leads   func(h host) bool                  // nil if the servers don't talk to each other
	healthy func(h host) bool                  // set with leads; h has rejoined its peers, and has caught up

	pause time.Duration // how long a new leader may grant nothing

	failoverLosesLocks bool // the manual allows an overlap when the servers lose each other
	control            bool // the set-up is unsafe, and the run must find that
}

func (s store) String() string { return s.name }

func stores() []store {
	return []store{singleRedis(), sentinel(), sentinelOwnClient(), sentinelControl(), cluster(), redlock(), etcd(), zooKeeper(), nats(), postgres()}
}

func etcd() store {
	return store{
		name: "etcd", servers: 3,
		url: func(servers []host) string { return "etcd://" + addrs(servers, clientPort) },
		start: func(h host, servers []host) error {
			var members []string
			for _, s := range servers {
				members = append(members, s.name+"=http://"+s.addr(peerPort))
			}
			client, peer := "http://"+h.addr(clientPort), "http://"+h.addr(peerPort)
			return h.start("etcd", "--name", h.name, "--initial-cluster", strings.Join(members, ","),
				"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer)
		},
		leads: func(h host) bool {
			return strings.Contains(get(h.addr(clientPort), "/metrics"), "\netcd_server_is_leader 1")
		},
		healthy: func(h host) bool { return strings.Contains(get(h.addr(clientPort), "/health"), `"health":"true"`) },
	}
}

func zooKeeper() store {
	return store{
		name: "zookeeper", servers: 3,
		url: func(servers []host) string {
			return fmt.Sprintf("zk://%s?session=%v", addrs(servers, clientPort), ttl*5/3)
		},
		start: func(h host, servers []host) error {
			conf := fmt.Sprintf("tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=%s\nclientPort=%d\nadmin.enableServer=false\n", h.dir, clientPort)
			for _, s := range servers {
				conf += fmt.Sprintf("server.%d=%s:%d\n", s.number, s.addr(peerPort), extraPort)
			}
			return errors.Join(h.createFile("myid", strconv.Itoa(h.number)), h.createFile("zoo.cfg", conf),
				h.start("java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
					"-cp", "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar", "org.apache.zookeeper.server.quorum.QuorumPeerMain", "./zoo.cfg"))
		},
		leads:   func(h host) bool { return strings.Contains(ask(h.addr(clientPort), "srvr"), "Mode: leader") },
		healthy: func(h host) bool { return strings.Contains(ask(h.addr(clientPort), "srvr"), "Mode: ") },
	}
}

func nats() store {
	return store{
		name: "nats", servers: 3,
		url: func(servers []host) string { return "nats://" + addrs(servers, clientPort) },
		start: func(h host, servers []host) error {
			routes := "nats://" + strings.ReplaceAll(addrs(without(servers, h), peerPort), ",", ",nats://")
			conf := fmt.Sprintf("server_name: %s\nport: %d\nhttp_port: %d\njetstream { store_dir: %q, sync_interval: always }\ncluster { name: locks, port: %d, routes: [%s] }\n",
				h, clientPort, extraPort, h.dir, peerPort, routes)
			return errors.Join(h.createFile("nats.conf", conf), h.start("nats-server", "-c", "nats.conf"))
		},
		leads: func(h host) bool {
			var state struct {
				Accounts []struct {
					Streams []struct{ Cluster struct{ Leader string } } `json:"stream_detail"`
				} `json:"account_details"`
			}
			if json.Unmarshal([]byte(get(h.addr(extraPort), "/jsz?streams=true")), &state) != nil {
				return false
			}
			for _, account := range state.Accounts {
				if len(account.Streams) > 0 {
					return account.Streams[0].Cluster.Leader == h.name
				}
			}
			return false
		},
		healthy: func(h host) bool { return strings.Contains(get(h.addr(extraPort), "/healthz"), `"status":"ok"`) },
	}
}

func postgres() store {
	url := func(servers []host) string { return "postgres://postgres@" + addrs(servers, clientPort) + "/postgres" }
	return store{
		name: "postgres", servers: 1, url: url, start: startPostgres,
		prepare: func(servers []host) error {
			return await("PostgreSQL to create the table", startLimit, func() bool {
				return servers[0].run("sh", "-c", `pawl sql --dialect postgres | psql -v ON_ERROR_STOP=1 "$0"`, url(servers)) == nil
			})
		},
	}
}

func startPostgres(h host, _ []host) error {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(installed) == 0 {
		return errors.New("PostgreSQL is not installed: run make test-deps")
	}
	unprivileged := func(program string, args ...string) []string {
		return append([]string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", filepath.Join(filepath.Dir(installed[0]), program)}, args...)
	}
	if rebooted := os.Remove(filepath.Join(h.dir, "data/postmaster.pid")) == nil; !rebooted {
		err := errors.Join(h.createFile("hba.conf", "host all all all trust\n"), h.run("chown", "postgres", "."),
			h.run(unprivileged("initdb", "--no-sync", "--no-locale", "-E", "UTF8", "data")...))
		if err != nil {
			return err
		}
	}
	return h.start(unprivileged("postgres", "-D", "data", "-h", h.ip(), "-p", strconv.Itoa(clientPort), "-k", "",
		"--hba_file="+filepath.Join(h.dir, "hba.conf"), "--dynamic_shared_memory_type=mmap", // which leaves nothing in /dev/shm
		"--tcp_keepalives_idle=30", "--tcp_keepalives_interval=10", "--tcp_keepalives_count=3")...)
}

// addrs lists the hosts with a port, as a URL does.
func addrs(hosts []host, port int) string {
	var list []string
	for _, h := range hosts {
		list = append(list, h.addr(port))
	}
	return strings.Join(list, ",")
}

// get returns the body of an HTTP response, or nothing if the server fails.
func get(addr, path string) string {
	_, body, _ := strings.Cut(ask(addr, "GET "+path+" HTTP/1.0\r\n\r\n"), "\r\n\r\n")
	return body
}

// ask sends a request, and returns what the server sends until it closes the connection or fails.
func ask(addr, request string) string {
	const limit = 3 * time.Second
	c, err := net.DialTimeout("tcp", addr, limit)
	if err != nil {
		return ""
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(limit))
	io.WriteString(c, request)
	response, _ := io.ReadAll(c)
	return string(response)
}
