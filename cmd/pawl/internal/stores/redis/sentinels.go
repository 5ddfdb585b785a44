package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/opening"
)

// A sentinel is what one sentinel reports about the URL's master.
type sentinel struct {
	addr  string
	runID string // as its peers know it; "" if the URL lists it
	err   error  // why its report is missing or incomplete

	masterAddr      string
	master          doctor.Fields // empty if that is denied
	replicas, peers []map[string]string
	quorumErr       error
	denied          []string // missing permissions
}

var errUnknownMaster = errors.New("it monitors no master with that name")

// askSentinels queries the sentinels in the URL, and then the others that they know, because
// client libraries discover and trust those too.
func (e *exam) askSentinels(ctx context.Context) ([]*sentinel, error) {
	config, err := opening.TLSConfig(e.URL)
	if err != nil {
		return nil, err
	}
	var all []*sentinel
	for _, h := range e.URL.Hosts {
		all = append(all, &sentinel{addr: h.Addr()})
	}
	for asked := 0; asked < len(all); {
		round := all[asked:]
		asked = len(all)
		var requests sync.WaitGroup
		for _, s := range round {
			requests.Go(func() { e.askSentinel(ctx, s, config) })
		}
		requests.Wait()
		for _, s := range round {
			for _, peer := range s.peers {
				if !slices.ContainsFunc(all, func(s *sentinel) bool { return s.addr == addressOf(peer) }) {
					all = append(all, &sentinel{addr: addressOf(peer), runID: peer["runid"]})
				}
			}
		}
	}
	return all, nil
}

// askSentinel fills in s. At an announced address, it also accepts a certificate for a host in the URL.
func (e *exam) askSentinel(ctx context.Context, s *sentinel, config *tls.Config) {
	s.err = e.readSentinel(ctx, s, config)
	for _, h := range e.URL.Hosts {
		if s.runID != "" && errors.As(s.err, new(x509.HostnameError)) {
			config = config.Clone()
			config.ServerName = h.Name
			s.err = e.readSentinel(ctx, s, config)
		}
	}
}

func (e *exam) readSentinel(ctx context.Context, s *sentinel, config *tls.Config) error {
	client := goredis.NewSentinelClient(&goredis.Options{
		Addr: s.addr, Username: e.URL.Get("sentinel_username"), Password: e.URL.Get("sentinel_password"), TLSConfig: config,
		DialTimeout: opening.ConnectTimeout, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, DisableIdentity: true,
	})
	defer client.Close()
	name := e.URL.Path
	addr, err := client.GetMasterAddrByName(ctx, name).Result()
	if err != nil && !errors.Is(err, goredis.Nil) {
		return err
	}
	if len(addr) != 2 {
		return errUnknownMaster
	}
	s.masterAddr = net.JoinHostPort(addr[0], addr[1])
	unlessDenied := func(err error, command string) error {
		if !aclDenied(err) {
			return err
		}
		s.denied = append(s.denied, "+sentinel|"+command)
		return nil
	}
	master, replicas, peers := client.Master(ctx, name), client.Replicas(ctx, name), client.Sentinels(ctx, name)
	s.master, s.replicas, s.peers = master.Val(), replicas.Val(), peers.Val()
	if err := unlessDenied(replicas.Err(), "replicas"); err != nil {
		return err // CKQUORUM would fail too, which says nothing about the quorum
	}
	s.quorumErr = unlessDenied(client.CkQuorum(ctx, name).Err(), "ckquorum")
	return cmp.Or(unlessDenied(master.Err(), "master"), unlessDenied(peers.Err(), "sentinels"))
}

// addressOf returns the address of a server that a sentinel or a master describes.
func addressOf(fields map[string]string) string {
	return net.JoinHostPort(fields["ip"], fields["port"])
}

func isUp(replica map[string]string) bool { return !strings.Contains(replica["flags"], "down") }

// monitoredReplicas returns the list of the first sentinel that knows any replicas.
func (e *exam) monitoredReplicas() []map[string]string {
	for _, s := range e.monitors {
		if len(s.replicas) > 0 {
			return s.replicas
		}
	}
	return nil
}

// announcedReplicas returns the replicas that are up, and reports the others.
func (e *exam) announcedReplicas() (found []*server) {
	for _, r := range e.monitoredReplicas() {
		if !isUp(r) {
			e.Found(redisNodes, doctor.Unknown, addressOf(r), "start the replica; "+e.resetAdvice(), "Sentinel reports this replica as down, so its settings are unknown")
		} else if s := e.dialServer(addressOf(r)); s != nil {
			found = append(found, s)
		}
	}
	return found
}

func (e *exam) resetAdvice() string {
	return "if it is gone for good, run SENTINEL RESET " + e.URL.Path + " on each sentinel, 30 s apart"
}

// sentinelFailover judges whether the sentinels agree on the master, and can replace it.
func (e *exam) sentinelFailover(ctx context.Context, servers []*server) {
	before := len(e.Report.Findings)
	e.compareMasters(ctx)
	e.unheardSentinels()
	var quorumErr error
	var denied []string
	for _, s := range e.monitors[:len(e.URL.Hosts)] {
		quorumErr = cmp.Or(quorumErr, s.quorumErr)
		denied = append(denied, s.denied...)
	}
	heard := slices.ContainsFunc(e.monitors, func(s *sentinel) bool { return s.err == nil })
	announced := slices.ContainsFunc(e.monitors, (*sentinel).mayHaveReplica)
	candidates, known := e.candidates(servers)
	switch n := len(e.URL.Hosts); {
	case quorumErr != nil:
		e.noFailover = true
		e.Found(redisFailover, doctor.Fail, "", "start the sentinels that are down, and run at least three on separate machines", "no failover is possible: %v", quorumErr)
	case heard && !announced && candidates == 0:
		e.noFailover = true
		e.Found(redisFailover, doctor.Fail, "", "REPLICAOF MASTER PORT on another server", "there is no replica that could take over")
	case known && candidates == 0:
		e.noFailover = true
		e.Found(redisFailover, doctor.Warn, "", "on a replica: CONFIG SET replica-priority 100", "no replica can take over: none that is connected has a replica-priority above 0")
	case n < 3:
		e.Found(redisFailover, doctor.Warn, "", "list at least three sentinels, on separate machines", "the URL lists only %s: if none is reachable, clients can't find the master", plain.Count(n, "sentinel", "sentinels"))
	case len(denied) > 0:
		slices.Sort(denied)
		do := grantTo(e.URL.Get("sentinel_username"), strings.Join(slices.Compact(denied), " "))
		e.Found(redisFailover, doctor.Unknown, "", "on each sentinel: "+do, "can't check whether a failover is possible: permission denied")
	case candidates == 0:
		e.Found(redisFailover, doctor.Unknown, "", "run the doctor where it reaches every replica", "can't check whether a replica could take over")
	case len(e.Report.Findings) == before:
		e.Found(redisFailover, doctor.Pass, "", "", "%d sentinels agree, and %s could take over", n, plain.Count(candidates, "replica", "replicas"))
	}
}

// candidates counts the replicas that Sentinel may promote. known is false if there may be more.
func (e *exam) candidates(servers []*server) (n int, known bool) {
	examined := e.replicasOf(servers[0], servers)
	var priorities []string
	for _, s := range examined {
		priorities = append(priorities, s.info["slave_priority"])
	}
	if len(examined) == 0 { // a sentinel's view can be 10 s old
		for _, r := range e.monitoredReplicas() {
			if isUp(r) {
				priorities = append(priorities, r["slave-priority"])
			}
		}
	}
	known = int64(len(priorities)) >= max(servers[0].connected(), 1)
	return len(slices.DeleteFunc(priorities, func(p string) bool { return p == "0" })), known
}

// mayHaveReplica reports whether s knows a replica that is up, or may not tell.
func (s *sentinel) mayHaveReplica() bool {
	return slices.Contains(s.denied, "+sentinel|replicas") || slices.ContainsFunc(s.replicas, isUp)
}

// compareMasters finds a stale sentinel. One server can have two addresses, so it compares run IDs.
func (e *exam) compareMasters(ctx context.Context) {
	const do = "unless a failover is in progress, repair or stop the sentinel that is wrong"
	namedBy, reported := map[string][]string{}, map[string]string{}
	for _, s := range e.monitors {
		if s.masterAddr != "" {
			namedBy[s.masterAddr] = append(namedBy[s.masterAddr], s.addr)
		}
		if len(s.master) > 0 { // a sentinel that has never reached its master has no run ID for it
			reported[s.masterAddr] = cmp.Or(s.master["runid"], reported[s.masterAddr], s.masterAddr)
		}
	}
	if len(namedBy) < 2 {
		return
	}
	runIDs := map[string]bool{}
	for addr := range namedBy {
		runIDs[cmp.Or(e.runID(ctx, addr), reported[addr])] = true
	}
	switch {
	case runIDs[""]:
		e.Found(redisFailover, doctor.Unknown, "", do, "can't check whether the sentinels name one master: %s", listed(namedBy))
		e.Doubt("the sentinels may name different masters (REDIS-FAILOVER)")
	case len(runIDs) > 1:
		e.Found(redisFailover, doctor.Fail, "", do, "the sentinels name different masters: %s", listed(namedBy))
		e.LimitExclusion(doctor.Breaks("a stale sentinel sends clients to another master (REDIS-FAILOVER)"))
	}
}

// runID returns the run ID of the server at addr, or "".
func (e *exam) runID(ctx context.Context, addr string) string {
	s := e.dialServer(addr)
	if s == nil {
		return ""
	}
	return doctor.ParseFields(s.rdb.Info(ctx, "server").Val())["run_id"]
}

// unheardSentinels reports the sentinels whose master is unknown.
func (e *exam) unheardSentinels() {
	const why = "a sentinel that was not examined may name another master (REDIS-FAILOVER)"
	for _, s := range e.monitors {
		unheard := s.err != nil && !errors.Is(s.err, errUnknownMaster)
		switch {
		case s.err != nil && s.runID == "":
			e.Found(redisFailover, doctor.Warn, "", "start the sentinel, or remove it from the URL", "not every sentinel responds: %s (%v)", s.addr, s.err)
			if unheard {
				e.Doubt(why)
			}
		case unheard && e.peerOfAll(s.runID):
			e.Found(redisFailover, doctor.Unknown, "", "start the sentinel, or list it in the URL; "+e.resetAdvice(), "the sentinels know another one, %s, which can't be examined: %v", s.addr, innermost(s.err))
			e.Doubt(why)
		case s.master.Number("num-other-sentinels") >= int64(len(e.monitors)):
			e.Found(redisFailover, doctor.Unknown, "", "list every sentinel in the URL", "the sentinels know others, but don't report their addresses")
			e.Doubt(why)
		}
	}
}

// peerOfAll reports whether every responding sentinel lists runID as a peer. No sentinel lists
// itself, so runID is then not one of them under a second address, as behind NAT.
func (e *exam) peerOfAll(runID string) bool {
	for _, s := range e.monitors {
		if s.err == nil && !slices.ContainsFunc(s.peers, func(p map[string]string) bool { return p["runid"] == runID }) {
			return false
		}
	}
	return true
}
