package zookeeper

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/zkprobe"
)

// zooKeeper examines an ensemble.
func (e *exam) zooKeeper(ctx context.Context) error {
	// answered has the addresses of the servers that responded. The servers that are serving requests
	// come first. Only those report a mode, such as leader or follower.
	var answered []string
	var first error
	modes := map[string]int{}
	e.Report.Servers = len(e.URL.Hosts)
	for _, a := range e.askAll(ctx) {
		name := ""
		if len(e.URL.Hosts) > 1 {
			name = a.addr
		}
		if a.err != nil {
			first = cmp.Or(first, a.err)
			e.Found(zooKeeperEnsemble, doctor.Warn, name, "start the server, or remove it from the URL", "a server does not respond")
			e.Doubt("a server that does not respond may belong to a second ensemble (ZOOKEEPER-ENSEMBLE)")
			continue
		}
		facts := doctor.ParseFields(a.text)
		e.zooKeeperVersion(name, facts["Zookeeper version"])
		mode := strings.TrimSpace(facts["Mode"])
		modes[mode]++
		if mode == "" {
			answered = append(answered, a.addr)
		} else {
			answered = slices.Insert(answered, 0, a.addr)
		}
	}
	if len(answered) == 0 {
		return first
	}
	digest := ""
	if e.URL.User != "" {
		digest = e.URL.User + ":" + e.URL.Password
	}
	for _, other := range answered[1:] {
		if same, err := e.server(answered[0]).SameEnsemble(ctx, e.server(other), digest); err == nil && !same {
			e.TwoStores(zooKeeperEnsemble, "list only the servers of one ensemble", "%s and %s belong to two ensembles, and each would grant the same lock", answered[0], other)
			return nil
		} else if err != nil {
			e.NotCompared(zooKeeperEnsemble, other)
		}
	}
	e.sessions(ctx, answered)
	voters, err := e.nodes(ctx, answered)
	if err != nil {
		return err
	}
	if modes["standalone"] > 0 {
		voters = 1
	}
	if seen := modes["leader"] + modes["follower"]; voters == 0 && seen >= 3 {
		voters = seen
	}
	e.ensemble(len(answered), voters, modes)
	e.zooKeeperGuarantees(voters)
	return nil
}

// An answer is one server's response to the srvr command.
type answer struct {
	addr, text string
	err        error
}

// askAll sends srvr to all servers concurrently, because a frozen server accepts the connection and
// never responds.
func (e *exam) askAll(ctx context.Context) []answer {
	answers := make([]answer, len(e.URL.Hosts))
	var all sync.WaitGroup
	for i, h := range e.URL.Hosts {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
			defer cancel()
			text, err := e.server(h.Addr()).Word(ctx, "srvr")
			if err != nil {
				err = cmp.Or(ctx.Err(), err)
			}
			answers[i] = answer{h.Addr(), text, err}
		})
	}
	all.Wait()
	return answers
}

func (e *exam) server(addr string) zkprobe.Server {
	return func(ctx context.Context) (net.Conn, error) { return e.dial(ctx, addr) }
}

func (e *exam) zooKeeperVersion(server, version string) {
	version, _, _ = strings.Cut(strings.TrimSpace(version), "-")
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	switch {
	case err != nil:
		e.Found(zooKeeperVersion, doctor.Unknown, server, "add srvr to 4lw.commands.whitelist", "the server does not report its version")
	case major < 3, major == 3 && minor < 5:
		e.Found(zooKeeperVersion, doctor.Fail, server, "upgrade to ZooKeeper 3.5 or later", "ZooKeeper %s has no container nodes, which locks need", version)
	default:
		e.Report.Kind = "ZooKeeper " + version
		e.Found(zooKeeperVersion, doctor.Pass, server, "", "ZooKeeper %s", version)
	}
}

func (e *exam) ensemble(servers, voters int, modes map[string]int) {
	serving := modes["standalone"] + modes["leader"] + modes["follower"] + modes["observer"]
	switch {
	case modes["standalone"] > 0 && opening.SeveralHosts(e.URL):
		e.Found(zooKeeperEnsemble, doctor.Fail, "", "list only one server, or join the servers into an ensemble", "the URL lists several hosts, but a server is standalone: locks are rejected")
	case modes["standalone"] > 0:
		e.Found(zooKeeperEnsemble, doctor.Warn, "", "run three servers", "there is only one server: while it is down, locks can't be acquired or renewed")
	case serving == 0 && modes[""] == servers:
		e.Found(zooKeeperEnsemble, doctor.Fail, "", "start the other servers", "no server is serving requests: there is no majority")
	case voters == 0:
		e.Found(zooKeeperEnsemble, doctor.Unknown, "", "list all servers in the URL, or let the user read /zookeeper/config", "can't count the servers that vote")
	case voters < 3:
		e.Found(zooKeeperEnsemble, doctor.Warn, "", "run three servers that are not observers", "only %s: a single failure stops clients from acquiring and renewing locks", plain.Count(voters, "server votes", "servers vote"))
	case servers == 1 || len(e.URL.Hosts) < 3:
		e.Found(zooKeeperEnsemble, doctor.Warn, "", "list all servers in the URL", "the URL lists only %s of an ensemble, so locks depend on the listed ones", plain.Count(len(e.URL.Hosts), "server", "servers"))
	default:
		e.Found(zooKeeperEnsemble, doctor.Pass, "", "", "%d servers are serving requests", serving)
	}
}

// nodes looks at the rights to the root of the locks, or to the node below which it
// would be made, and measures how fast answers come. It returns the result of countVoters.
func (e *exam) nodes(ctx context.Context, addrs []string) (voters int, err error) {
	conn, events, err := zk.Connect(addrs, 10*doctor.Patience, zk.WithLogger(silence{}), zk.WithLogInfo(false),
		zk.WithHostProvider(&hostsByName{addrs: addrs}),
		zk.WithDialer(func(_, addr string, _ time.Duration) (net.Conn, error) { return e.dial(ctx, addr) }))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	// The zk client's requests take no context, and can hang after a failed write. Closing the connection
	// when ctx is done interrupts them.
	defer context.AfterFunc(ctx, conn.Close)()
	go func() {
		for range events { // drain the channel, which must not fill up
		}
	}()
	password := e.URL.Password
	if e.URL.Refresh != nil {
		if password, err = e.URL.Refresh(); err != nil {
			return 0, err
		}
	}
	if e.URL.User != "" {
		if err := conn.AddAuth("digest", []byte(e.URL.User+":"+password)); err != nil {
			return 0, err
		}
	}
	e.nodeRights(conn)
	e.keys(conn)
	e.Timed(ctx, func(context.Context) error { _, _, err := conn.Exists("/"); return err })
	config, _, _ := conn.Get("/zookeeper/config") // empty if the read is denied
	return countVoters(string(config)), nil
}

// countVoters counts the servers in an ensemble's configuration that are not observers.
func countVoters(config string) (n int) {
	for line := range strings.Lines(config) {
		if strings.HasPrefix(line, "server.") && !strings.Contains(line, ":observer") {
			n++
		}
	}
	return n
}

const manyNodes = 20_000

// keys counts the znodes of lock keys. It includes the persistent znodes under %kept, in which the
// backend stores data that must outlive a key's own znode.
func (e *exam) keys(conn *zk.Conn) {
	var n int64
	root := cmp.Or(e.URL.Path, "/pawl")
	for _, parent := range []string{root, root + "/%kept"} {
		switch there, stat, err := conn.Exists(parent); {
		case err != nil:
			e.Found(zooKeeperKeys, doctor.Unknown, "", "", "can't count the nodes: %v", err)
			return
		case there:
			n += int64(stat.NumChildren)
		}
	}
	e.Keys(zooKeeperKeys, n, manyNodes, "lock nodes", "each server has them all in memory", "raise znode.container.maxPerMinute, or "+doctor.FewerKeys)
}

// hostsByName is a zk.HostProvider that returns the servers in order. It does not resolve their names,
// because a TLS certificate is verified against the name.
type hostsByName struct {
	addrs []string
	next  int
}

// Init implements zk.HostProvider.
func (*hostsByName) Init([]string) error { return nil }

// Len implements zk.HostProvider.
func (h *hostsByName) Len() int { return len(h.addrs) }

// Next implements zk.HostProvider.
func (h *hostsByName) Next() (server string, retryStart bool) {
	n := h.next
	h.next++
	return h.addrs[n%len(h.addrs)], n > 0 && n%len(h.addrs) == 0
}

// Connected implements zk.HostProvider.
func (*hostsByName) Connected() {}

func (e *exam) zooKeeperGuarantees(voters int) {
	table := [4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("sessions expire by monotonic clocks"), Fencing: doctor.Holds("a token is a transaction ID"), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: doctor.Holds("a majority has each grant on disk"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("when a majority is back")},
		{Fault: doctor.Failover, Exclusion: doctor.Holds("a majority has each grant"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("after an election")},
		{Fault: doctor.Partition, Exclusion: doctor.Holds("a minority can't grant locks"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach the majority")},
	}
	majority := doctor.Holds("a majority of the servers decides")
	if voters == 0 {
		majority = doctor.Cell{Answer: doctor.Unsure, Why: "the number of servers is unknown (ZOOKEEPER-ENSEMBLE)"}
		table[2].Liveness = majority
	} else if voters < 3 {
		majority = doctor.Breaks("fewer than three voting servers can't tolerate a failure (ZOOKEEPER-ENSEMBLE)")
		table[2] = doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Impossible("no server takes over"), Fencing: doctor.Impossible("no server takes over"), Liveness: majority}
	}
	e.Conclude(table, doctor.Holds("a majority has each grant on disk before the server responds"), doctor.Holds(doctor.FairOrder), majority)
}

type silence struct{}

func (silence) Printf(string, ...any) {}
