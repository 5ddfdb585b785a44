package redis

import (
	"context"
	"strings"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/redisname"
)

// These limit how much the doctor reads of a large store.
const (
	maxScanned = 10_000 // keys to scan, whether or not they are locks
	maxAsked   = 1_000  // locks whose TTL is queried
	perScan    = 5_000
)

// keys counts the locks, and finds those that never expire.
func (e *exam) keys(ctx context.Context, s *server) {
	ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	total, totalErr := s.rdb.DBSize(ctx).Result()
	names, scanned, whole := []string{}, 0, false
	for cursor := uint64(0); scanned < maxScanned && !whole; {
		page, next, err := s.rdb.Scan(ctx, cursor, redisname.Pattern(e.prefix()), perScan).Result()
		if forbidden(err) {
			e.Found(redisKeys, doctor.Unknown, s.name, e.grantIfDenied(err, "+scan"), "can't count the locks: SCAN is not permitted")
			return
		}
		if err != nil {
			break // usually a timeout: report the keys seen so far
		}
		names, scanned, cursor = append(names, page...), scanned+perScan, next
		whole = next == 0
	}
	eternal, err := s.eternal(ctx, names[:min(len(names), maxAsked)])
	text := plain.Count(len(names), "lock", "locks")
	if !whole {
		text = "at least " + text
	}
	if totalErr == nil {
		text += " in " + plain.Count(int(total), "key", "keys")
	}
	switch {
	case len(eternal) > 0:
		name := strings.TrimPrefix(eternal[0], e.prefix())
		e.Found(redisKeys, doctor.Warn, s.name, "find out who created it: "+plain.LockCommand("show", name, e.StoreFlags...), "%s, including %d without a TTL, such as %s", text, len(eternal), plain.Quote(name))
	case !whole && totalErr == nil && total > 100*maxScanned:
		e.Found(redisKeys, doctor.Warn, s.name, "use a separate server or database for locks", "%s: pawl ls has to scan all of them", text)
	case err != nil, scanned == 0:
		e.Found(redisKeys, doctor.Unknown, s.name, e.grant(missingPermission(err, "+pttl", "~"+e.prefix()+"*")), "%s; can't check whether each lock has a TTL", text)
	default:
		e.Found(redisKeys, doctor.Pass, s.name, "", "%s", text)
	}
}

// eternal returns the keys among names that have no TTL.
func (s *server) eternal(ctx context.Context, names []string) (found []string, err error) {
	pipe := s.rdb.Pipeline()
	for _, name := range names {
		pipe.PTTL(ctx, name)
	}
	answers, err := pipe.Exec(ctx)
	for i, a := range answers {
		if left, ok := a.(interface{ Val() time.Duration }); ok && a.Err() == nil && left.Val() == -1 {
			found = append(found, names[i])
		}
	}
	return found, err
}
