package s3

import "github.com/pawlock/pawl/cmd/pawl/internal/doctor"

// The IDs of the checks.
const (
	s3Rights     = "S3-RIGHTS"
	s3Conditions = "S3-CONDITIONS"
	s3Race       = "S3-RACE"
	s3Versioning = "S3-VERSIONING"
	s3Lifecycle  = "S3-LIFECYCLE"
	s3Clock      = "S3-CLOCK"
	s3Keys       = "S3-KEYS"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: s3Rights, What: "the user can read, write and list the lock objects", Text: `
Allow s3:GetObject and s3:PutObject on arn:aws:s3:::BUCKET/PREFIX/*, and s3:ListBucket on arn:aws:s3:::BUCKET. Without s3:ListBucket, AWS denies reads
of objects that don't exist, so no new lock can be acquired.

To check the bucket's settings, the doctor also needs s3:GetBucketVersioning and s3:GetLifecycleConfiguration. Locks work without them.`},

		{ID: s3Conditions, What: "the server enforces conditional writes", Text: `
pawl acquires a lock by writing with If-Match or If-None-Match. Some servers accept these headers but ignore them, so every client would get every lock.
Each pawl process tests for this before its first write, with an object in PREFIX/probes/, and rejects such a server.

Use a server or version that supports conditional writes. A proxy must pass both headers and the ETag unchanged, and must not cache.`},

		{ID: s3Race, What: "only one of eight concurrent writers succeeds", Text: `
Some servers don't check the condition and write atomically. They reject a single write whose condition is false, but let two concurrent writers both
succeed. The doctor races eight writers to create an object and then replace it, several times. The object is in PREFIX/probes/, and the doctor deletes
it if it has permission.

If this check fails, don't store locks on that server. A pass does not rule out a rare bug, or one that appears only during a partial outage.`},

		{ID: s3Versioning, What: "the bucket keeps no old versions", Text: `
With versioning, the bucket keeps a version for each grant, renewal and release: 8,640 a day for one lock with the default TTL. Locks still work, but you
pay for the versions, and the server gets slower. Use a bucket without versioning, or add a lifecycle rule that expires noncurrent versions below the
prefix after a day. Never restore an old version of a lock.`},

		{ID: s3Lifecycle, What: "no lifecycle rule deletes a lock that is in use", Text: `
A holder rewrites its object at each renewal, but pawl once and --min-hold write it only once, so it must last for the whole period. If a rule deletes
or archives it earlier, the job runs again. Set the rule to a day more than your longest TTL or period, or exclude the prefix from it.

The doctor does not know your periods, so it warns about every rule of less than 366 days, and reports the longest safe period.

This applies to AWS and MinIO, which count the days from an object's last write. SeaweedFS counts from the first write, so any such rule deletes held
locks, and the check fails. If the server reports another name, or a proxy hides the name, the doctor warns about every such rule.`},

		{ID: s3Clock, What: "the server's clock agrees with this machine's", Text: `
A client that has not been watching a lock treats it as expired only if its TTL has passed by both the server's clock and the clients' clocks. One wrong
clock only delays expiry. If both sides are wrong, a lock can expire early. The server reports its time in whole seconds, so the doctor can't detect a
smaller skew.

Synchronise the clients' clocks, and the server's if you host it, for example with chrony.`},

		{ID: s3Keys, What: "objects of released keys are not piling up", Text: `
A released key's object stays until a lifecycle rule deletes it, and pawl ls sends a request for each object. The doctor warns at 5,000 objects.

Use a fixed number of keys. On AWS and MinIO you can also add a rule that waits a day longer than your longest TTL or period. Never add one on SeaweedFS.`},
	}
}
