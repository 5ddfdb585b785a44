package nats

import (
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

const manyRecords = 500_000

// keys checks the size of bucket, which is nil if it does not exist yet.
func (e *exam) keys(bucket *jetstream.StreamInfo) {
	if bucket == nil {
		bucket = new(jetstream.StreamInfo)
	}
	if used, most := int64(bucket.State.Bytes), bucket.Config.MaxBytes; most > 0 && used > most/2 {
		e.Found(natsKeys, doctor.Warn, "", "raise max_bytes with nats stream edit KV_pawl, or "+doctor.FewerKeys,
			"the bucket has used %s of %s: new locks are rejected once it is three quarters full", doctor.Size(used), doctor.Size(most))
		return
	}
	e.Keys(natsKeys, int64(bucket.State.NumSubjects), manyRecords, "lock records",
		"a released key stays for a day, and its subject uses server memory", "make sure that the server has enough capacity, or "+doctor.FewerKeys)
}
