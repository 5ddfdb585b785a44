package redis

import (
	"fmt"
	"slices"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// This file judges min-replicas-to-write. If it is too low, the old and the new master both grant
// locks in a partition. If it is too high, the new master grants none.

const explainReplicas = "see pawl doctor --explain REDIS-REPLICAS"

// replicas checks how a master reacts to losing replicas. It warns if the master would continue to
// grant locks after a failover has replaced it, or if the failure of a single replica would stop all
// grants.
func (e *exam) replicas(s *server) {
	n, required := s.connected(), s.required()
	count := plain.Count(int(n), "replica", "replicas")
	switch {
	case !s.reports("connected_slaves"):
		e.hidden(redisReplicas, s, "the number of replicas", "+info")
	case s.info["role"] == "slave":
	case s.six() && (required > 0 || n > 0):
		e.Found(redisReplicas, doctor.Warn, s.name, "upgrade to Redis 7.0 or Valkey 7.2, or later", "a Redis 6 master that has lost its replicas continues to grant locks, regardless of min-replicas-to-write")
	case s.info.Number("min_slaves_good_slaves") < required:
		e.Found(redisReplicas, doctor.Fail, s.name, "start the replicas or, unless one of them has been promoted, CONFIG SET min-replicas-to-write 0", "min-replicas-to-write requires more replicas than are available: the server rejects all locks")
	case n == 0:
		e.Found(redisReplicas, doctor.Pass, s.name, "", "no replica is connected")
	case required >= n:
		e.Found(redisReplicas, doctor.Warn, s.name, e.replicaAdvice(n), "min-replicas-to-write requires every replica: if one fails, the server rejects all locks")
	case e.sharded():
		e.Found(redisReplicas, doctor.Pass, s.name, "", "%s; a master that is cut off from most masters stops granting locks within 1.5 times cluster-node-timeout", count)
	case required == 0 && e.sentinels() && e.guarded():
		e.Found(redisReplicas, doctor.Warn, s.name, e.replicaAdvice(n), "%s; this URL is safe, but a Redis client that you create yourself keeps trusting a master that has lost its replicas", count)
	case required == 0:
		e.Found(redisReplicas, doctor.Warn, s.name, e.replicaAdvice(n), "%s; a master that loses its replicas continues to grant the same locks as its successor", count)
	case s.config == nil && required < half(n):
		e.Found(redisReplicas, doctor.Unknown, s.name, e.grantIfDenied(s.configErr, "+config|get"), "%s; can't check whether min-replicas-to-write is at least %d", count, half(n))
	case s.config == nil:
		e.Found(redisReplicas, doctor.Pass, s.name, "", "%s; the master stops granting locks when it loses its replicas", count)
	case required < half(n):
		e.Found(redisReplicas, doctor.Warn, s.name, e.replicaAdvice(n), "%s; a master that keeps %d of them continues to grant the same locks as its successor", count, required)
	default:
		e.Found(redisReplicas, doctor.Pass, s.name, "", "%s; the master stops granting locks %ds after it loses its replicas", count, s.config.Number("min-replicas-max-lag"))
	}
}

// promotions judges what each replica would do as the master.
func (e *exam) promotions(servers []*server) {
	for _, p := range e.possiblePromotions(servers) {
		if p.replica == nil {
			continue
		}
		switch name := p.replica.name; {
		case p.rejectsLocks():
			e.Found(redisReplicas, doctor.Warn, name, e.replicaAdvice(p.replicas), "once promoted, this replica has fewer replicas than its min-replicas-to-write, and rejects all locks")
		case e.sharded(), p.replicas < 2, p.lowerBound, p.master.six():
		case p.required < half(p.replicas):
			e.Found(redisReplicas, doctor.Warn, name, e.replicaAdvice(p.replicas), "min-replicas-to-write is too low on this replica: once promoted, it can grant the same locks as another master")
		case p.chained > 0 && p.splits():
			e.Found(redisReplicas, doctor.Warn, name, "attach its replicas to the master, and "+explainReplicas, "this replica has its own replicas: once promoted, it can grant the same locks as the old master")
		}
	}
}

// replicaAdvice says what to set if a master has n replicas.
func (e *exam) replicaAdvice(n int64) string {
	const set = "on the master and on each replica: CONFIG SET min-replicas-to-write "
	switch {
	case e.sharded():
		return set + "0"
	case n < 2:
		return "add a second replica, or " + explainReplicas
	}
	return fmt.Sprint(set, half(n))
}

func half(n int64) int64 { return (n + 1) / 2 }

// A promotion is one way to replace a master.
type promotion struct {
	master     *server
	replica    *server // nil for one that the doctor can't examine, which is assumed to have the master's setting
	replicas   int64   // of the master, including the promoted one
	chained    int64   // the replica's own replicas
	required   int64   // the replica's min-replicas-to-write
	lowerBound bool    // the replica hides its settings, and may require more
}

// available returns how many replicas the new master can have without the old one.
func (p promotion) available() int64 { return p.replicas - 1 + p.chained }

func (p promotion) rejectsLocks() bool { return p.required > p.available() }

// splits reports whether the old and the new master can both have the replicas that they require.
func (p promotion) splits() bool {
	kept := p.master.required()
	return kept < p.replicas && kept+p.required <= p.available()
}

func (e *exam) possiblePromotions(servers []*server) (all []promotion) {
	for _, master := range servers {
		if master.replica || master.info == nil {
			continue
		}
		seen := e.replicasOf(master, servers)
		n := max(master.connected(), int64(len(seen)))
		for _, s := range seen {
			if e.sharded() || s.info["slave_priority"] != "0" { // a cluster ignores the priority
				all = append(all, promotion{master, s, n, s.connected(), s.enforced(), s.config == nil && s.enforced() > 0})
			}
		}
		if int64(len(seen)) < n {
			all = append(all, promotion{master: master, replicas: n, required: master.enforced()})
		}
	}
	return all
}

func (e *exam) replicasOf(master *server, servers []*server) (replicas []*server) {
	for _, s := range slices.Concat(servers, master.unannounced) {
		sameShard := !e.sharded() || s.info["master_replid"] == master.info["master_replid"]
		if s.replica && s.info["role"] == "slave" && sameShard {
			replicas = append(replicas, s)
		}
	}
	return replicas
}

func (s *server) connected() int64 { return s.info.Number("connected_slaves") }

// required returns the min-replicas-to-write of s, or a lower bound if s hides its settings.
func (s *server) required() int64 {
	if _, on := s.info["min_slaves_good_slaves"]; !on { // min-replicas-max-lag 0 turns it off too
		return 0
	}
	return max(s.config.Number("min-replicas-to-write"), 1)
}

// enforced returns how many replicas a lock needs on s. Scripts on Redis 6 ignore the setting.
func (s *server) enforced() int64 {
	if s.six() {
		return 0
	}
	return s.required()
}
