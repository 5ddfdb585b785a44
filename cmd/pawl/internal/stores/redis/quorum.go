package redis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
	"github.com/pawlock/pawl/storeurl"
)

// quorum examines the nodes of a Redlock: each one separately, and whether they are really independent
// servers.
func (e *exam) quorum(ctx context.Context) error {
	nodes := e.URL.Nodes
	clients := make([]goredis.UniversalClient, len(nodes))
	for i, n := range nodes {
		client, err := dial(n)
		if err != nil {
			return err
		}
		e.Owned = append(e.Owned, client)
		clients[i] = client
	}
	pings := make([]error, len(nodes))
	fanout.Each(doctor.AtOnce, clients, func(i int, client goredis.UniversalClient) { pings[i] = client.Ping(ctx).Err() })

	var up []*server
	var urls []*storeurl.URL // of up
	var silent []string
	var first error
	for i, n := range nodes {
		client, name := clients[i], n.Hosts[0].Addr()
		if err := pings[i]; !letIn(err) {
			e.setupDenied(n, name, err)
			told := explain(ctx, client, err)
			if answered(err) {
				name += " (" + err.Error() + ")"
			} else if errors.Is(told, driver.ErrUnsupported) {
				name += " (" + told.Error() + ")"
			}
			silent = append(silent, name)
			if first == nil {
				first = told
			}
			continue
		}
		up = append(up, &server{name: name, rdb: client.(*goredis.Client)})
		urls = append(urls, n)
	}
	if len(up) == 0 && e.Failed(redisACL) {
		e.concludeDenied()
		return nil
	}
	if len(up) == 0 {
		return first
	}
	e.Report.Servers = len(up)
	e.inspect(ctx, up)
	e.Report.Kind = fmt.Sprintf("a quorum of %d, %s", len(nodes), e.Report.Kind)
	if e.twoMasters(ctx, urls, up) {
		return nil
	}
	e.concurrently(ctx, up, func(e *exam, ctx context.Context, s *server) { e.wakeups(ctx, s.rdb, s) })
	e.concurrently(ctx, up, (*exam).answers)
	e.size(len(nodes), silent)
	e.independence(ctx, up)
	e.alike(ctx, up)
	e.skew(up)
	e.quorumGuarantees(up)
	return nil
}

// passIfAll passes a check that compares the servers, if it has seen all of them.
func (e *exam) passIfAll(check string, seen int, what string) {
	if n := len(e.URL.Nodes); seen < n {
		e.Found(check, doctor.Unknown, "", "start every server, and let the user run INFO, TIME and CONFIG GET", "can't check whether %s: only %d of %d were examined", what, seen, n)
		return
	}
	e.Found(check, doctor.Pass, "", "", "%s", what)
}

func (e *exam) size(n int, silent []string) {
	majority := n/2 + 1
	switch {
	case n < 3:
		e.Found(quorumSize, doctor.Fail, "", "list three or five servers", "%s can't tolerate a failure: pawl requires at least three", plain.Count(n, "server", "servers"))
	case n%2 == 0:
		e.Found(quorumSize, doctor.Fail, "", fmt.Sprintf("list %d or %d servers", n-1, n+1), "%d servers tolerate no more failures than %d: pawl rejects an even number", n, n-1)
	default:
		e.Found(quorumSize, doctor.Pass, "", "", "%d servers, of which %d can fail", n, n-majority)
	}
	do := "start any server that is down, and check this user's credentials and permissions on the others"
	switch up := n - len(silent); {
	case up < majority:
		e.Found(quorumNodes, doctor.Fail, "", do, "%d of %d servers can be used, but a majority is %d; unusable: %s", up, n, majority, strings.Join(silent, ", "))
	case len(silent) > 0:
		e.Found(quorumNodes, doctor.Warn, "", do, "%d of %d servers can be used; unusable: %s", up, n, strings.Join(silent, ", "))
	default:
		e.Found(quorumNodes, doctor.Pass, "", "", "all %d servers respond", n)
	}
}

// independence checks that the nodes' votes are independent. The check fails if two nodes are the same
// server, or if a node is a replica or a member of a cluster. It also warns about nodes on the same
// machine, which fail together.
func (e *exam) independence(ctx context.Context, up []*server) {
	const do = "use a separate standalone master for each vote"
	runs, machines := map[string]string{}, map[string][]string{}
	bad := false
	told := true
	for _, s := range up {
		run := s.runID()
		switch other := runs[run]; {
		case run == "" && s.info != nil:
			bad = true
			e.Found(quorumIndependence, doctor.Fail, "", "use Redis or Valkey", "%s has no run_id, so pawl gives it no vote", s.name)
		case run == "":
			told = false
		case other != "":
			bad = true
			e.Found(quorumIndependence, doctor.Fail, "", do, "%s and %s are the same server: its vote counts twice", other, s.name)
		case s.info["role"] == "slave":
			bad = true
			e.Found(quorumIndependence, doctor.Fail, "", do, "%s is a replica of %s:%s", s.name, s.info["master_host"], s.info["master_port"])
		case s.info["cluster_enabled"] == "1":
			bad = true
			e.Found(quorumIndependence, doctor.Fail, "", do, "%s belongs to a cluster, which moves keys to other servers", s.name)
		}
		runs[run] = s.name
		at := machine(ctx, s.rdb.Options().Addr)
		machines[at] = append(machines[at], s.name)
	}
	switch {
	case bad:
	case !told:
		e.Found(quorumIndependence, doctor.Unknown, "", e.grant("+info"), "can't check whether the servers are distinct")
	default:
		e.passIfAll(quorumIndependence, len(up), "the servers are independent")
	}
	together := false
	for _, names := range machines {
		if len(names) > 1 {
			together = true
			e.Found(quorumMachines, doctor.Warn, "", "run each server on a separate machine", "%s are on one machine, so they fail together", strings.Join(names, " and "))
		}
	}
	if !together {
		e.passIfAll(quorumMachines, len(up), "each server has a different address")
	}
}

// machine returns an identifier for the machine at addr, so that different host names of one machine
// compare as equal. The identifier is the host's lowest IP address, or "localhost" if that is a loopback
// address. If the host name can't be resolved, it is the name itself.
func machine(ctx context.Context, addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil || len(all) == 0 {
		return host
	}
	first := slices.MinFunc(all, netip.Addr.Compare).Unmap()
	if first.IsLoopback() {
		return "localhost"
	}
	return first.String()
}

// alike checks that the servers have the same settings, and that their clients are all configured with
// the same quorum.
func (e *exam) alike(ctx context.Context, up []*server) {
	differ := false
	for _, name := range []string{"maxmemory-policy", "appendonly", "appendfsync"} {
		values := map[string][]string{}
		for _, s := range up {
			if v := s.config[name]; v != "" {
				values[v] = append(values[v], s.name)
			}
		}
		if len(values) > 1 {
			differ = true
			e.Found(quorumSettings, doctor.Warn, "", "CONFIG SET "+name+" to the same value on all servers", "%s differs: %s", name, listed(values))
		}
	}

	stored := make([]*goredis.StringCmd, len(up))
	fanout.Each(doctor.AtOnce, up, func(i int, s *server) { stored[i] = s.rdb.Get(ctx, ownPrefix+"quorum:"+e.prefix()) })
	configs, seen := map[string][]string{}, 0
	for i, s := range up {
		if len(s.config) > 0 {
			seen++
		}
		if v, err := stored[i].Result(); err == nil {
			configs[v] = append(configs[v], s.name)
		}
	}
	switch {
	case len(configs) > 1:
		e.Found(quorumSettings, doctor.Fail, "", "give all clients the same servers, spelled identically, and the same quarantine", "the clients of these servers are configured with different quorums: %s", listed(configs))
	case !differ:
		e.passIfAll(quorumSettings, seen, "the servers have the same settings")
	}
}

// listed formats a map from each value to the servers that have it, for example "no on a, b; yes on c".
func listed(values map[string][]string) string {
	var all []string
	for v, names := range values {
		all = append(all, v+" on "+strings.Join(names, ", "))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

// skew compares the clocks of the servers with each other.
func (e *exam) skew(up []*server) {
	var low, high *server // the servers whose clocks are furthest behind and furthest ahead
	seen := 0
	for _, s := range up {
		if s.clock.Err != nil {
			continue
		}
		seen++
		if low == nil || s.clock.Off < low.clock.Off {
			low = s
		}
		if high == nil || s.clock.Low > high.clock.Low {
			high = s
		}
	}
	if low == nil {
		e.Found(quorumClocks, doctor.Unknown, "", e.grantIfDenied(up[0].clock.Err, "+time"), "can't read the servers' clocks")
		return
	}
	if d := high.clock.Low - low.clock.Off; d > doctor.MaxOffset {
		e.Found(quorumClocks, doctor.Fail, "", "synchronise the clocks, for example with chrony", "the clock of %s is %s ahead of that of %s: servers that are more than %v from the others have no vote", high.name, plain.Duration(d), low.name, doctor.MaxOffset)
		return
	}
	e.passIfAll(quorumClocks, seen, fmt.Sprintf("the clocks of the servers are within %v of each other", doctor.MaxOffset))
}

// quorumGuarantees builds the table of guarantees for a Redlock.
func (e *exam) quorumGuarantees(up []*server) {
	flushed := worst(up, (*server).flushed, doctor.Yes, doctor.No)
	if flushed == doctor.Yes && len(up) < len(e.URL.Nodes) {
		flushed = doctor.Unsure
	}
	if e.Has(redisEviction, doctor.Unknown) {
		e.Doubt(evictionUnknown)
	}
	restart := e.afterRestart(flushed)
	if restart.Answer == doctor.No && !e.guarded() {
		restart.Why = "a server that has lost its data votes again, which can create a second majority (REDIS-AOF, REDIS-QUARANTINE)"
	}
	majority := doctor.Holds("the remaining servers form a majority")
	table := [4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Breaks("a lock held on a bare majority expires early if one of those servers' clocks steps forward"), Fencing: doctor.Holds("no clock is used"), Liveness: majority},
		{Fault: doctor.Restart, Exclusion: restart, Fencing: doctor.Holds("while the clocks of the servers are within a second of each other"), Liveness: majority},
		{Fault: doctor.Failover, Exclusion: majority, Fencing: majority, Liveness: majority},
		{Fault: doctor.Partition, Exclusion: doctor.Holds("at most one side has a majority"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach a majority")},
	}
	for i := range table {
		if e.Failed(quorumSize) || e.Failed(quorumNodes) {
			table[i].Liveness = doctor.Breaks("the quorum has no server to spare (QUORUM-SIZE, QUORUM-NODES)")
		}
		switch {
		case e.Failed(quorumIndependence):
			table[i].Exclusion = doctor.Breaks("duplicate votes allow two majorities (QUORUM-INDEPENDENCE)")
			table[i].Fencing = table[i].Exclusion
		case worst(up, (*server).evicts, doctor.No, doctor.Yes) == doctor.Yes:
			table[i].Exclusion = doctor.Breaks("the servers evict locks when memory is full (REDIS-EVICTION)")
		}
	}
	durable := doctor.Cell{Answer: flushed}
	if flushed != doctor.Yes {
		durable.Why = "the servers may respond before a grant is on disk (REDIS-AOF, REDIS-AOF-FSYNC)"
	}
	decides := doctor.Holds("a majority decides")
	if e.Has(quorumIndependence, doctor.Unknown) {
		unsure := doctor.Cell{Answer: doctor.Unsure, Why: "the doctor can't check whether the servers are distinct (QUORUM-INDEPENDENCE)"}
		decides = unsure
		for i := range table {
			if table[i].Exclusion.Answer == doctor.Yes {
				table[i].Exclusion = unsure
			}
			table[i].Fencing = unsure
		}
	}
	if e.Failed(quorumSize) || e.Failed(quorumIndependence) {
		decides = doctor.Breaks("these servers can't form a quorum (QUORUM-SIZE, QUORUM-INDEPENDENCE)")
	}
	e.Conclude(table, durable, doctor.Breaks("waiters have no queue"), decides)
}
