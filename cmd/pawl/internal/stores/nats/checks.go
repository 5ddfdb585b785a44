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
		{ID: natsRights, What: "the user may use the subjects of locks", Text: `
NATS does not answer a request to a subject that is forbidden. These permissions are enough:

    subscribe: ["_INBOX.>", "pawl.wake.*"]
    publish: ["$KV.pawl.*", "pawl.wake.*", "$JS.API.STREAM.INFO.KV_pawl",
              "$JS.API.STREAM.CREATE.KV_pawl", "$JS.API.STREAM.MSG.*.KV_pawl"]`},

		{ID: natsReplicas, What: "if one server fails, the others have the locks", Text: `
The locks are in the bucket pawl. In a cluster one server has it, unless the first client asked for more. While that server is down, nobody gets or renews
a lock. Of three servers one may be lost, of five two.

    nats stream edit KV_pawl --replicas 3

Before the first lock it is enough to write nats://h1,h2,h3?replicas=3. The check fails if two hosts of the URL share no JetStream.`},

		{ID: natsFlush, What: "a grant is on disk before it is answered", Text: `
A server that is killed keeps its locks. One whose machine loses power may forget the last two minutes, and then another process gets a lock that is still
held. Let it write to the disk at once, in its configuration:

    jetstream {
      sync_interval: always
    }

Clients can't see that setting. If the server has a monitoring port, curl http://HOST:8222/varz shows sync_always.`},

		{ID: natsKeys, What: "released keys leave room in the bucket", Text: `
A released key keeps its record for a day, and then the server removes it. The doctor warns from 500,000 records on, and if the bucket has used half of its
max_bytes. From three quarters on, pawl refuses new locks, so that holders can still renew.

    nats stream info KV_pawl`},
	}
}
