package nats

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	natsRights   = "NATS-RIGHTS"
	natsReplicas = "NATS-REPLICAS"
	natsFlush    = "NATS-FLUSH"
	natsKeys     = "NATS-KEYS"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: natsRights, What: "the user has permission for the subjects that locks use", Text: `
NATS does not respond to requests on a forbidden subject. These permissions are sufficient:

    subscribe: ["_INBOX.>", "pawl.wake.*"]
    publish: ["$KV.pawl.*", "pawl.wake.*", "$JS.API.STREAM.INFO.KV_pawl",
              "$JS.API.STREAM.CREATE.KV_pawl", "$JS.API.STREAM.MSG.*.KV_pawl"]`},

		{ID: natsReplicas, What: "the locks survive a server failure", Text: `
Locks are stored in the bucket pawl. In a cluster pawl gives it three replicas, which tolerate one failure. It has fewer if the URL asks
for that, if the cluster or the account allows no more, or if the user may not update an existing bucket. An administrator can then run:

    nats stream edit KV_pawl --replicas 3

The check fails if two hosts in the URL don't share the same JetStream.`},

		{ID: natsFlush, What: "grants are flushed to disk before the server responds", Text: `
Locks survive if the server process is killed. A power failure, however, can lose the last two minutes of writes, and another process can then acquire a
lock that is still held. Configure the server to flush every write:

    jetstream {
      sync_interval: always
    }

Clients can't see that setting. If the server has a monitoring port, curl http://HOST:8222/varz shows sync_always.`},

		{ID: natsKeys, What: "released keys are not filling up the bucket", Text: `
The server removes a released key's record after a day. The doctor warns at 500,000 records, or when the bucket has used half of its max_bytes.
At three quarters, pawl starts to reject new locks, so that holders can still renew.

    nats stream info KV_pawl`},
	}
}
