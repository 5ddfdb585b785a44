package redis

import (
	"fmt"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// settings judges how a server is set up.
func (e *exam) settings(s *server) {
	e.eviction(s)
	e.memoryLeft(s)
	e.clients(s)
	e.disk(s)
	e.snapshots(s)
	e.scripts(s)
}

// get returns a setting, be it that INFO tells it, under that name, or CONFIG.
func (s *server) get(info, config string) (value string, known bool) {
	if value, known = s.info[info]; known {
		return value, true
	}
	value, known = s.config[config]
	return value, known
}

// hidden notes what can't be known for want of a right.
func (e *exam) hidden(c string, s *server, what, right string) {
	if err := map[string]error{"+info": s.infoErr, "+config|get": s.configErr, "+time": s.clock.Err}[right]; !aclDenied(err) {
		e.Found(c, doctor.Unknown, s.name, "look it up in the settings of the server or its provider", "%s is not told by this server", what)
		return
	}
	e.Found(c, doctor.Unknown, s.name, e.grant(right), "%s is not told: not permitted", what)
}

func (e *exam) eviction(s *server) {
	policy, known := s.get("maxmemory_policy", "maxmemory-policy")
	limit, _ := s.get("maxmemory", "maxmemory")
	const set = "CONFIG SET maxmemory-policy noeviction"
	switch {
	case e.allowsEviction() && policy == "noeviction":
		e.Found(redisEviction, doctor.Warn, s.name, "take allow_eviction out of the URL", "maxmemory-policy is noeviction, but the URL has allow_eviction: if the policy changes, two can hold a lock")
	case e.allowsEviction():
		e.Found(redisEviction, doctor.Warn, s.name, "keep locks that must be exclusive on a server with noeviction", "the URL has allow_eviction: a full server drops locks that are held, and two can then hold a lock")
	case !known:
		e.hidden(redisEviction, s, "maxmemory-policy", "+info")
	case policy == "noeviction":
		e.Found(redisEviction, doctor.Pass, s.name, "", "maxmemory-policy is noeviction")
	case limit == "0":
		e.Found(redisEviction, doctor.Fail, s.name, set, "maxmemory-policy is %s: once maxmemory is set, which it is not now, a full server drops locks that are held", policy)
	default:
		e.Found(redisEviction, doctor.Fail, s.name, set, "maxmemory-policy is %s: a full server drops locks that are held", policy)
	}
}

// evicts reports whether the server may drop locks as it is set up now.
func (s *server) evicts() doctor.Answer {
	policy, known := s.get("maxmemory_policy", "maxmemory-policy")
	limit, _ := s.get("maxmemory", "maxmemory")
	switch {
	case !known:
		return doctor.Unsure
	case policy != "noeviction" && limit != "0":
		return doctor.Yes
	}
	return doctor.No
}

func (e *exam) memoryLeft(s *server) {
	if s.info == nil {
		e.hidden(redisMemory, s, "the use of memory", "+info")
		return
	}
	used, limit := s.info.Number("used_memory"), s.info.Number("maxmemory")
	if limit == 0 {
		e.Found(redisMemory, doctor.Pass, s.name, "", "no limit is set")
		return
	}
	percent := used * 100 / limit
	do := fmt.Sprintf("CONFIG SET maxmemory %d", 2*max(used, limit))
	switch {
	case percent >= 100:
		e.Found(redisMemory, doctor.Fail, s.name, do, "memory is full (%s of %s): new locks are refused", doctor.Size(used), doctor.Size(limit))
	case percent >= 80:
		e.Found(redisMemory, doctor.Warn, s.name, do, "%d%% of maxmemory are used (%s of %s)", percent, doctor.Size(used), doctor.Size(limit))
	default:
		e.Found(redisMemory, doctor.Pass, s.name, "", "%d%% of maxmemory are used", percent)
	}
}

// clients judges how many more connections the server takes.
func (e *exam) clients(s *server) {
	connected, most := s.info.Number("connected_clients"), s.info.Number("maxclients")
	switch {
	case s.info == nil || most == 0:
		e.hidden(redisClients, s, "the number of clients", "+info")
	case connected*10 >= most*8:
		e.Found(redisClients, doctor.Warn, s.name, fmt.Sprintf("CONFIG SET maxclients %d", 2*most), "%d of %d clients are connected: beyond that nobody gets or renews a lock", connected, most)
	default:
		e.Found(redisClients, doctor.Pass, s.name, "", "%d of %d clients are connected", connected, most)
	}
}

// fsyncCost follows the advice to flush each write.
const fsyncCost = " (this slows all writes; if the server has other data too, see REDIS-QUARANTINE instead)"

// disk judges whether a grant is on disk when it is answered.
func (e *exam) disk(s *server) {
	aof, known := s.appendOnly()
	guarded := e.quarantined() > 0 && !e.sharded()
	switch {
	case !known:
		e.hidden(redisAOF, s, "appendonly", "+info")
	case s.skipsReplay:
		e.Found(redisAOF, doctor.Warn, s.name, "if no client connects as the default user: ACL SETUSER default off ~* +@all",
			"the default user may not write locks, so a restart may skip them when it loads the append-only file")
		e.flushes(s, guarded)
	case aof:
		e.Found(redisAOF, doctor.Pass, s.name, "", "appendonly is yes now; a restart goes by what the server's configuration says, and needs a default user with write permissions")
		e.flushes(s, guarded)
	case guarded:
		e.Found(redisAOF, doctor.Pass, s.name, "", "appendonly is no, and the quarantine makes up for it")
	default:
		e.Found(redisAOF, doctor.Warn, s.name, "CONFIG SET appendonly yes appendfsync always"+fsyncCost, "appendonly is no: a restart forgets the locks that are held")
	}
}

func (e *exam) flushes(s *server, guarded bool) {
	fsync, pauses := s.config["appendfsync"], s.config["no-appendfsync-on-rewrite"]
	switch {
	case fsync == "" && guarded:
		e.Found(redisFsync, doctor.Pass, s.name, "", "appendfsync is not told, and the quarantine makes up for it")
	case fsync == "":
		e.hidden(redisFsync, s, "appendfsync", "+config|get")
	case fsync == "always" && pauses != "yes":
		e.Found(redisFsync, doctor.Pass, s.name, "", "appendfsync is always")
	case guarded:
		e.Found(redisFsync, doctor.Pass, s.name, "", "appendfsync is %s, and the quarantine makes up for it", fsync)
	case fsync == "always":
		e.Found(redisFsync, doctor.Warn, s.name, "CONFIG SET no-appendfsync-on-rewrite no", "no-appendfsync-on-rewrite is yes: what is granted meanwhile is lost in a crash")
	default:
		e.Found(redisFsync, doctor.Warn, s.name, "CONFIG SET appendfsync always"+fsyncCost, "appendfsync is %s: a crash forgets the latest locks", fsync)
	}
}

func (s *server) appendOnly() (enabled, known bool) {
	aof, known := s.get("aof_enabled", "appendonly")
	return aof == "1" || aof == "yes", known
}

// flushed reports whether the server has on disk what it has granted.
func (s *server) flushed() doctor.Answer {
	aof, known := s.appendOnly()
	switch {
	case !known:
		return doctor.Unsure
	case !aof, s.skipsReplay:
		return doctor.No
	case s.config["appendfsync"] == "":
		return doctor.Unsure
	case s.config["appendfsync"] == "always" && s.config["no-appendfsync-on-rewrite"] != "yes":
		return doctor.Yes
	}
	return doctor.No
}

func (e *exam) snapshots(s *server) {
	switch status := s.info["rdb_last_bgsave_status"]; {
	case s.info == nil:
		e.hidden(redisRDB, s, "whether snapshots succeed", "+info")
	case status == "ok" || status == "":
		e.Found(redisRDB, doctor.Pass, s.name, "", "the last snapshot succeeded, or there was none")
	case s.config["stop-writes-on-bgsave-error"] == "no" || s.config["save"] == "" && s.config != nil:
		e.Found(redisRDB, doctor.Warn, s.name, "see the server's log, then BGSAVE", "the last snapshot failed")
	default:
		e.Found(redisRDB, doctor.Fail, s.name, "see the server's log, then BGSAVE", "the last snapshot failed: the server refuses writes, and so locks, until one succeeds")
	}
}

// tooManyScripts is far more than programs have that pass values as arguments.
const tooManyScripts = 1000

func (e *exam) scripts(s *server) {
	kept, evicted := s.info.Number("number_of_cached_scripts"), s.info.Number("evicted_scripts")
	const do = "have programs pass values as arguments, then SCRIPT FLUSH and CONFIG RESETSTAT"
	switch {
	case s.info == nil:
		e.hidden(redisScriptCache, s, "the number of scripts", "+info")
	case evicted > tooManyScripts/2:
		e.Found(redisScriptCache, doctor.Warn, s.name, do, "programs have sent so many scripts that the server has forgotten %d, and may have to be sent ours again", evicted)
	case kept > tooManyScripts:
		e.Found(redisScriptCache, doctor.Warn, s.name, do, "the server remembers %d scripts, which take %s", kept, doctor.Size(s.info.Number("used_memory_scripts")))
	default:
		e.Found(redisScriptCache, doctor.Pass, s.name, "", "%s", plain.Count(int(kept), "script", "scripts"))
	}
}

// replicas judges what a master does that has lost its replicas.
func (e *exam) replicas(s *server) {
	n := s.info.Number("connected_slaves")
	least, lag := s.config.Number("min-replicas-to-write"), s.config.Number("min-replicas-max-lag")
	_, guarded := s.info["min_slaves_good_slaves"] // is there if both are set
	switch {
	case s.info == nil:
		e.hidden(redisReplicas, s, "the number of replicas", "+info")
	case s.info["role"] == "slave":
	case s.six() && (guarded || n > 0):
		e.Found(redisReplicas, doctor.Warn, s.name, "upgrade to Redis 7.0 or Valkey 7.2, or later", "a master of Redis 6 that has lost its replicas goes on granting locks, whatever min-replicas-to-write says")
	case guarded && s.info.Number("min_slaves_good_slaves") < max(least, 1):
		e.Found(redisReplicas, doctor.Fail, s.name, "start the replicas, or CONFIG SET min-replicas-to-write 0", "min-replicas-to-write asks for more replicas than there are: the server refuses all locks")
	case n == 0:
		e.Found(redisReplicas, doctor.Pass, s.name, "", "no replicas, so that none can be promoted without the locks")
	case guarded && s.config != nil:
		e.Found(redisReplicas, doctor.Pass, s.name, "", "%s; the master stops granting %ds after it has lost them", plain.Count(int(n), "replica", "replicas"), lag)
	case guarded:
		e.Found(redisReplicas, doctor.Pass, s.name, "", "%s; the master stops granting when it has lost them", plain.Count(int(n), "replica", "replicas"))
	default:
		e.Found(redisReplicas, doctor.Warn, s.name, "CONFIG SET min-replicas-to-write 1", "%s; a master that has lost them goes on granting locks that its successor grants, too",
			plain.Count(int(n), "replica", "replicas"))
	}
}
