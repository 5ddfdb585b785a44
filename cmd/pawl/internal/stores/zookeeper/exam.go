package zookeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/zkprobe"
)

// zooKeeper examines an ensemble.
func (e *exam) zooKeeper(ctx context.Context) error {
	servers, first := 0, error(nil)
	modes := map[string]int{}
	e.Report.Servers = len(e.URL.Hosts)
	for _, h := range e.URL.Hosts {
		text, err := e.server(h.Addr()).Word(ctx, "srvr")
		name := ""
		if len(e.URL.Hosts) > 1 {
			name = h.Addr()
		}
		if err != nil {
			first = cmp.Or(first, err)
			e.Found(zooKeeperEnsemble, doctor.Warn, name, "start it, or take it out of the URL", "a server does not answer")
			continue
		}
		servers++
		facts := doctor.ParseFields(text)
		e.zooKeeperVersion(name, facts["Zookeeper version"])
		modes[strings.TrimSpace(facts["Mode"])]++
	}
	if servers == 0 {
		return first
	}
	e.ensemble(servers, modes)
	e.sessions(ctx)
	if err := e.nodes(ctx); err != nil {
		return err
	}
	e.zooKeeperGuarantees(modes["standalone"] > 0)
	return nil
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
		e.Found(zooKeeperVersion, doctor.Unknown, server, "add srvr to 4lw.commands.whitelist", "the version is not told")
	case major < 3 || major == 3 && minor < 5:
		e.Found(zooKeeperVersion, doctor.Fail, server, "upgrade to ZooKeeper 3.5 or later", "ZooKeeper %s has no container nodes, in which locks are kept", version)
	default:
		e.Report.Kind = "ZooKeeper " + version
		e.Found(zooKeeperVersion, doctor.Pass, server, "", "ZooKeeper %s", version)
	}
}

func (e *exam) ensemble(servers int, modes map[string]int) {
	serving := modes["standalone"] + modes["leader"] + modes["follower"] + modes["observer"]
	switch {
	case modes["standalone"] > 0:
		e.Found(zooKeeperEnsemble, doctor.Warn, "", "run three servers", "there is one server: without it locks can be neither taken nor renewed")
	case serving == 0 && modes[""] == servers:
		e.Found(zooKeeperEnsemble, doctor.Fail, "", "start the other servers", "no server serves: there is no majority")
	case servers == 1 || len(e.URL.Hosts) < 3:
		e.Found(zooKeeperEnsemble, doctor.Warn, "", "name all servers in the URL", "the URL names %s of an ensemble: locks depend on those", plain.Count(len(e.URL.Hosts), "server", "servers"))
	default:
		e.Found(zooKeeperEnsemble, doctor.Pass, "", "", "%d servers serve", serving)
	}
}

// nodes looks at the rights to the root of the locks, or to the node below which it
// would be made, and measures how fast answers come.
func (e *exam) nodes(ctx context.Context) error {
	var addrs []string
	for _, h := range e.URL.Hosts {
		addrs = append(addrs, h.Addr())
	}
	conn, events, err := zk.Connect(addrs, 10*doctor.Patience, zk.WithLogger(silence{}), zk.WithLogInfo(false),
		zk.WithDialer(func(_, addr string, _ time.Duration) (net.Conn, error) { return e.dial(ctx, addr) }))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)() // requests take no context, and can hang after a failed write
	go func() {
		for range events { // it must not run full
		}
	}()
	password := e.URL.Password
	if e.URL.Refresh != nil {
		if password, err = e.URL.Refresh(); err != nil {
			return err
		}
	}
	if e.URL.User != "" {
		if err := conn.AddAuth("digest", []byte(e.URL.User+":"+password)); err != nil {
			return err
		}
	}
	e.nodeRights(conn, password)
	e.Timed(ctx, func(context.Context) error { _, _, err := conn.Exists("/"); return err })
	return nil
}

func (e *exam) nodeRights(conn *zk.Conn, password string) {
	at := cmp.Or(e.URL.Path, "/pawl")
	acl, _, err := conn.GetACL(at)
	for errors.Is(err, zk.ErrNoNode) && at != "/" {
		at = path.Dir(at)
		acl, _, err = conn.GetACL(at)
	}
	me := zk.DigestACL(zk.PermAll, e.URL.User, password)[0].ID
	const need = zk.PermCreate | zk.PermRead | zk.PermDelete
	allowed := slices.ContainsFunc(acl, func(a zk.ACL) bool {
		return a.Perms&need == need && (a.Scheme == "world" || a.Scheme == "digest" && a.ID == me)
	})
	switch {
	case errors.Is(err, zk.ErrNoAuth), err == nil && !allowed:
		do := "put a user who may into the URL, or choose another path"
		if e.URL.User != "" { // ZooKeeper accepts any password, and a wrong one only has no rights
			do = "check the user and its password"
		}
		e.Found(zooKeeperACL, doctor.Fail, "", do+"; zkCli.sh: getAcl "+plain.Shell(at), "you may not make and delete nodes below %s", at)
	case err != nil:
		e.Found(zooKeeperACL, doctor.Unknown, "", "", "who may make nodes below %s is not told: %v", at, err)
	default:
		e.Found(zooKeeperACL, doctor.Pass, "", "", "you may make and delete nodes below %s", at)
	}
}

func (e *exam) zooKeeperGuarantees(alone bool) {
	table := [4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("sessions last on clocks that nobody can set"), Fencing: doctor.Holds("a token is a transaction's number"), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: doctor.Holds("each grant is on the disks of a majority"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("when a majority is back")},
		{Fault: doctor.Failover, Exclusion: doctor.Holds("a majority has each grant"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("after an election")},
		{Fault: doctor.Partition, Exclusion: doctor.Holds("a minority grants nothing"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for those who reach the majority")},
	}
	majority := doctor.Holds("a majority of the servers decides")
	if alone {
		majority = doctor.Breaks("it has no servers to lose (ZOOKEEPER-ENSEMBLE)")
		table[2] = doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Impossible("no server takes over"), Fencing: doctor.Impossible("no server takes over"), Liveness: majority}
	}
	e.Conclude(table, doctor.Holds("a grant is on the disks of a majority when it is answered"), doctor.Holds("in order of arrival"), majority)
}

type silence struct{}

func (silence) Printf(string, ...any) {}
