package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/redis"
)

// quorum examines servers of which a majority decides: each by itself, and whether
// they are as many as they seem.
func (e *exam) quorum(ctx context.Context) error {
	nodes := e.target.Nodes
	var up []*server
	var silent []string
	var first error
	for _, n := range nodes {
		client, err := n.Dial()
		if err != nil {
			return err
		}
		e.owned = append(e.owned, client)
		name := n.Hosts[0].Addr()
		if err := client.Ping(ctx).Err(); !letIn(err) {
			if _, answered := errors.AsType[goredis.Error](err); answered {
				name += " (" + err.Error() + ")"
			}
			silent = append(silent, name)
			if first == nil {
				first = err
			}
			continue
		}
		up = append(up, &server{name: name, rdb: client.(*goredis.Client)})
	}
	if len(up) == 0 {
		return first
	}
	e.report.servers = len(up)
	for _, s := range up {
		e.inspect(ctx, s)
	}
	e.report.Kind = fmt.Sprintf("a quorum of %d, %s", len(nodes), e.report.Kind)
	e.wakeups(ctx, up[0].rdb)
	e.answers(ctx, up)
	e.size(len(nodes), silent)
	e.independence(ctx, up)
	e.alike(ctx, up)
	e.skew(up)
	e.quorumGuarantees(up)
	return nil
}

func (e *exam) size(n int, silent []string) {
	majority := n/2 + 1
	switch {
	case n < 3:
		e.found(quorumSize, Fail, "", "name three or five servers", "%s can't lose any: pawl refuses fewer than three", plain.Count(n, "server", "servers"))
	case n%2 == 0:
		e.found(quorumSize, Fail, "", fmt.Sprintf("name %d or %d servers", n-1, n+1), "%d servers survive the loss of no more than %d do: pawl refuses an even number", n, n-1)
	default:
		e.found(quorumSize, Pass, "", "", "%d servers, of which %d may be lost", n, n-majority)
	}
	do := "start what is down, and have the others let this user in"
	switch up := n - len(silent); {
	case up < majority:
		e.found(quorumNodes, Fail, "", do, "%d of %d servers can be used, and it takes %d: not %s", up, n, majority, strings.Join(silent, ", "))
	case len(silent) > 0:
		e.found(quorumNodes, Warn, "", do, "%d of %d servers can be used: not %s", up, n, strings.Join(silent, ", "))
	default:
		e.found(quorumNodes, Pass, "", "", "all %d servers answer", n)
	}
}

// independence finds servers that are the same, or that follow each other: their votes
// count as one. Those on one machine go down together.
func (e *exam) independence(ctx context.Context, up []*server) {
	const do = "give each vote a server of its own, which follows no other"
	runs, machines := map[string]string{}, map[string][]string{}
	bad := false
	told := true
	for _, s := range up {
		run := s.info["run_id"]
		switch other := runs[run]; {
		case run == "":
			told = false
		case other != "":
			bad = true
			e.found(quorumIndependence, Fail, "", do, "%s and %s are the same server: its vote counts twice", other, s.name)
		case s.info["role"] == "slave":
			bad = true
			e.found(quorumIndependence, Fail, "", do, "%s is a replica, of %s:%s", s.name, s.info["master_host"], s.info["master_port"])
		case s.info["cluster_enabled"] == "1":
			bad = true
			e.found(quorumIndependence, Fail, "", do, "%s belongs to a cluster, which moves keys to other servers", s.name)
		}
		runs[run] = s.name
		at := machine(ctx, s.rdb.Options().Addr)
		machines[at] = append(machines[at], s.name)
	}
	switch {
	case bad:
	case !told:
		e.found(quorumIndependence, Unknown, "", e.grant("+info"), "whether the servers are different ones is not told")
	default:
		e.found(quorumIndependence, Pass, "", "", "each server is one of its own")
	}
	together := false
	for _, names := range machines {
		if len(names) > 1 {
			together = true
			e.found(quorumMachines, Warn, "", "run each on a machine of its own", "%s are on one machine, and go down with it", strings.Join(names, " and "))
		}
	}
	if !together {
		e.found(quorumMachines, Pass, "", "", "each server has an address of its own")
	}
}

// machine returns what the names of a machine have in common: its address.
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

// alike compares how the servers are set up, and what their clients believe to be the
// quorum.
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
			e.found(quorumSettings, Warn, "", "CONFIG SET "+name+" to the same on all", "%s differs: %s", name, listed(values))
		}
	}
	configs := map[string][]string{}
	for _, s := range up {
		if v, err := s.rdb.Get(ctx, ownPrefix+"quorum:"+redis.DefaultPrefix).Result(); err == nil {
			configs[v] = append(configs[v], s.name)
		}
	}
	switch {
	case len(configs) > 1:
		e.found(quorumSettings, Fail, "", "give all clients the same servers, written alike, and the same quarantine", "the clients of these servers name different ones as their quorum: %s", listed(configs))
	case !differ:
		e.found(quorumSettings, Pass, "", "", "they are set up alike")
	}
}

// listed writes which servers have which value.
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
	var low, high *server // the clock that is furthest behind, and ahead
	for _, s := range up {
		if s.clock.err != nil {
			continue
		}
		if low == nil || s.clock.off < low.clock.off {
			low = s
		}
		if high == nil || s.clock.low > high.clock.low {
			high = s
		}
	}
	if low == nil {
		e.found(quorumClocks, Unknown, "", e.grant("+time"), "the clocks of the servers are not told")
		return
	}
	if d := high.clock.low - low.clock.off; d > maxOffset {
		e.found(quorumClocks, Fail, "", "synchronise them, with chrony, say", "the clock of %s is %s ahead of that of %s: servers that are more than %v from the others have no vote", high.name, plain.Duration(d), low.name, maxOffset)
		return
	}
	e.found(quorumClocks, Pass, "", "", "the clocks of the servers are within %v of each other", maxOffset)
}

// quorumGuarantees says what a majority keeps.
func (e *exam) quorumGuarantees(up []*server) {
	flushed := worst(up, (*server).flushed, Yes, No)
	restart := e.afterRestart(flushed)
	if restart.Answer == No {
		restart.Why = "a server that has forgotten its vote gives it again, which may make a second majority (REDIS-AOF, REDIS-QUARANTINE)"
	}
	majority := yes("the others are a majority")
	table := [4]Guarantee{
		{ClockJump, no("a lock that a bare majority has ends early if one of their clocks is set forward"), yes("no clock is used"), majority},
		{Restart, restart, yes("while the clocks of the servers are within a second of each other"), majority},
		{Failover, majority, majority, majority},
		{Partition, yes("there is one majority at most"), yes(""), yes("for those who reach a majority")},
	}
	for i := range table {
		if e.failed(quorumSize) || e.failed(quorumNodes) {
			table[i].Liveness = no("there is no majority without all of them (QUORUM-SIZE, QUORUM-NODES)")
		}
		switch {
		case e.failed(quorumIndependence):
			table[i].Exclusion = no("votes that count twice make two majorities (QUORUM-INDEPENDENCE)")
			table[i].Fencing = table[i].Exclusion
		case worst(up, (*server).evicts, No, Yes) == Yes:
			table[i].Exclusion = no("the servers drop locks when memory is full (REDIS-EVICTION)")
		}
	}
	durable := Cell{Answer: flushed}
	if flushed != Yes {
		durable.Why = "the servers need not have a grant on disk when they answer (REDIS-AOF, REDIS-AOF-FSYNC)"
	}
	decides := yes("a majority decides")
	if e.has(quorumIndependence, Unknown) {
		unsure := Cell{Unsure, "the servers do not tell whether they are different ones (QUORUM-INDEPENDENCE)"}
		decides = unsure
		for i := range table {
			if table[i].Exclusion.Answer == Yes {
				table[i].Exclusion = unsure
			}
			table[i].Fencing = unsure
		}
	}
	if e.failed(quorumSize) || e.failed(quorumIndependence) {
		decides = no("its servers can't be a quorum (QUORUM-SIZE, QUORUM-INDEPENDENCE)")
	}
	e.conclude(table, durable, no("waiters have no queue"), decides)
}
