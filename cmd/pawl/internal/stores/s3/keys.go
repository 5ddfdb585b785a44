package s3

import (
	"context"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/s3api"
)

const (
	manyObjects = 5000
	mostPages   = 50 // limits the requests, because a server may return few names per page
)

// keys counts the lock objects, and stops counting at manyObjects.
func (e *exam) keys(ctx context.Context) {
	var (
		n     int64
		token string
	)
	for range mostPages {
		names, next, err := e.bucket.List(ctx, s3api.Locks, token)
		if err != nil {
			e.Found(s3Keys, doctor.Unknown, "", "", "can't list the locks: %v", err)
			return
		}
		if n, token = n+int64(len(names)), next; token == "" || n >= manyObjects {
			break
		}
	}
	things := "lock objects"
	if token != "" {
		things += ", at least"
	}
	do := doctor.FewerKeys
	if e.countsFromLastWrite() {
		do = "let a lifecycle rule expire them a day after your longest TTL or period, or " + do
	}
	e.Keys(s3Keys, n, manyObjects, things, "pawl never deletes them, and pawl ls reads every one", do)
}
