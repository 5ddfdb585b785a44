package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// findUnannounced reads the settings of the replicas that only their master lists: those behind
// a redis:// URL, and those with replica-announced no.
func (e *exam) findUnannounced(ctx context.Context, servers []*server) {
	master := servers[0]
	mayBeExclusive := e.guarded() && master.enforced() > 0
	if !e.sentinels() && !mayBeExclusive {
		return // their settings would change no answer
	}
	if e.sharded() || int64(len(e.replicasOf(master, servers))) >= master.connected() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 10*doctor.Patience)
	defer cancel()
	var candidates []*server
	var requests sync.WaitGroup
	toFields := strings.NewReplacer("=", ":", ",", "\n")
	for i := range master.connected() {
		addr := addressOf(doctor.ParseFields(toFields.Replace(master.info[fmt.Sprint("slave", i)])))
		if s := e.dialServer(addr); s != nil {
			candidates = append(candidates, s)
			requests.Go(func() {
				if letIn(s.rdb.Ping(ctx).Err()) {
					s.look(ctx)
				}
			})
		}
	}
	requests.Wait()
	for _, s := range candidates {
		known := slices.ContainsFunc(e.replicasOf(master, servers), func(o *server) bool { return o.info["run_id"] == s.info["run_id"] })
		if known || s.info["master_replid"] != master.info["master_replid"] { // behind NAT, the address can lead elsewhere
			continue
		}
		master.unannounced = append(master.unannounced, s)
		if s.evicts() == doctor.Yes && s.info["slave_priority"] != "0" {
			e.LimitExclusion(doctor.Breaks("once promoted, " + s.name + " evicts locks when memory is full (REDIS-EVICTION)"))
		}
	}
	if int64(len(e.replicasOf(master, servers))) < master.connected() {
		e.Found(redisReplicas, doctor.Unknown, master.name, "run the doctor where it reaches every replica, and give them this user with +info",
			"a connected replica can't be examined, so its min-replicas-to-write is unknown")
	}
}
