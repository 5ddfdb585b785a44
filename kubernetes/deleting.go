package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/linejson"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/record"
)

// A deleted Lease stays while it has a finalizer, and takes writes. But it may go at any moment, with
// its holders. So it grants nothing, and its holders still renew and release. The deletion changes
// the resourceVersion, so a write that does not know of it fails.
// To refuse a renewal would end a job for certain, while the finalizer may outlast the job.

// A deletion is what a version has of such a Lease.
type deletion struct {
	Last       uint64 // token
	Finalizers []string
}

// tokens are those of a record.
type tokens struct {
	Last uint64
	Line []linejson.Entry
}

// deletion returns nil unless l is being deleted.
func (l *lease) deletion() *deletion {
	if l.Metadata.DeletionTimestamp == "" {
		return nil
	}
	var t tokens
	_ = json.Unmarshal([]byte(l.Metadata.Annotations[recordNote]), &t) // without a record, each token is new
	return &deletion{t.Last, l.Metadata.Finalizers}
}

// forbidding returns the deletion of the version old, if there is one and c has a new grant.
func forbidding(old string, c record.Change) *deletion {
	var (
		v version
		t tokens
	)
	if json.Unmarshal([]byte(old), &v) != nil || v.Deletion == nil {
		return nil
	}
	if json.Unmarshal(c.Data, &t) == nil && !slices.ContainsFunc(t.Line, func(e linejson.Entry) bool { return e.Token > v.Deletion.Last }) {
		return nil
	}
	return v.Deletion
}

// refuseGrant is Put for a change that d forbids. The Lease may have gone since we read old.
func (s *store) refuseGrant(ctx context.Context, key, old string, d *deletion) (string, time.Time, error) {
	if o, err := s.Get(ctx, key); err == nil && o.Version != old {
		return "", o.Date, nil
	}
	return "", time.Time{}, retry.Mark(fmt.Errorf("%w: the Lease %s/%s is being deleted, which would also delete a new lock: wait until its finalizers %.100q have finished, or remove them with kubectl -n %[2]s edit lease %[3]s",
		driver.ErrRefused, s.api.namespace, leaseName(key), d.Finalizers), retry.ErrPassing)
}
