package doctor

// A Check is something that the doctor looks at.
type Check struct {
	ID   string // stable, for programs
	What string // in a few words
	Text string // why it matters and what to do
}

// The IDs of the checks.
const (
	Latency = "LATENCY"
	probe   = "PROBE"
)

// Checks returns the checks that all stores have.
func Checks() []Check {
	return []Check{
		{ID: Latency, What: "the store answers fast enough for the TTL", Text: `
A lock is renewed every third of its TTL. If an answer takes nearly as long, one that is lost or late costs the lock, and with it the work.

Use a longer --ttl, or a store that is nearer. Look also for commands that keep the store busy: SLOWLOG GET on Redis.`},

		{ID: probe, What: "a lock can be taken, renewed and released", Text: `
Only with --probe. It takes the lock pawl-doctor/ and a random name, which nobody else uses, renews it and releases it. If that fails while all else
is in order, the message is that of the store. Twelve new clients also try to get the lock while it is held, unless the store is on this
machine alone. That finds a balancer which leads to two stores.

On Redis, etcd, ZooKeeper and NATS, it also tries one lock at each host of the URL, and at each address of a DNS name. It fails if two of them grant
that lock at once. Then take the other store out of the URL, or out of DNS. An address that is down or has a replica can't be compared, and the
message names it.`},
	}
}
