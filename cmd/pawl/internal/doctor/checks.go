package doctor

// A Check describes one of the checks of pawl doctor.
type Check struct {
	ID   string // a stable identifier, for scripts
	What string // a short summary of what is checked
	Text string // why it matters and what to do
}

// The IDs of the checks.
const (
	Latency = "LATENCY"
	probe   = "PROBE"
)

// Checks returns the checks that apply to every store.
func Checks() []Check {
	return []Check{
		{ID: Latency, What: "the store's latency is low enough for the TTL", Text: `
A lock is renewed every third of its TTL. If the latency is close to that interval, a single lost or late response can make the holder lose its lock and
abort its work.

Use a longer --ttl, or a closer store. Also look for slow commands that block the store, with SLOWLOG GET on Redis.`},

		{ID: probe, What: "a lock can be acquired, renewed and released", Text: `
This check runs only with --probe. It acquires, renews and releases a lock with a random, unused name under pawl-doctor/. If that fails although the
other checks pass, see the store's error in the finding. Unless the store is local to this machine, twelve new clients also try to acquire the lock
while it is held. This detects a load balancer that routes to two stores.

On Redis, etcd, ZooKeeper and NATS, it also requests one lock from every host in the URL, and from every address of a DNS name. It fails if two of them
grant that lock at the same time. In that case, remove the other store from the URL or from DNS. The finding lists any address that could not be
compared because it is down or is a replica.`},
	}
}
