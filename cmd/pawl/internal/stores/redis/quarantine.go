package redis

import (
	"context"
	"errors"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// quarantine compares the one of the URL with what the server has of other clients:
// the marker of docs/internals/protocol.md.
func (e *exam) quarantine(ctx context.Context, s *server) {
	ours := e.quarantined()
	if e.sharded() {
		return
	}
	text, err := s.rdb.Get(ctx, ownPrefix+"node:"+e.prefix()).Result()
	if err != nil && !errors.Is(err, goredis.Nil) {
		do := e.grant(missingPermission(err, "+get", "~pawl.*"))
		e.Found(redisQuarantine, doctor.Unknown, s.name, do, "what other clients have is not told: %v", err)
		return
	}
	words := strings.Fields(text) // run until floor written length, and the longest TTL
	var theirs, until time.Duration
	if len(words) >= 6 {
		theirs, until = doctor.Span(words[5], time.Millisecond), doctor.Span(words[1], time.Microsecond)
	}
	now := time.Duration(time.Now().UnixNano()) + s.clock.Off
	switch {
	case ours == 0 && theirs == 0:
		e.Found(redisQuarantine, doctor.Pass, s.name, "", "there is none, and nobody else has one")
	case ours == 0:
		e.Found(redisQuarantine, doctor.Warn, s.name, "add quarantine="+theirs.String()+" to the URL", "other clients have one of %v, which this URL breaks", theirs)
	case s.info == nil:
		e.Found(redisQuarantine, doctor.Fail, s.name, e.grantIfDenied(s.infoErr, "+info"), "a quarantine takes the right to INFO: locks are refused")
	case s.info["run_id"] == "":
		e.Found(redisQuarantine, doctor.Fail, s.name, "take quarantine out of the URL, or use Redis or Valkey", "a quarantine takes a run_id, and this server has none: locks are refused")
	case e.TTL > ours:
		e.Found(redisQuarantine, doctor.Fail, s.name, "use a shorter --ttl, or a separate prefix without a quarantine for long jobs", "it is %v, so that a TTL of %v is refused", ours, e.TTL)
	case theirs != 0 && theirs != ours:
		e.Found(redisQuarantine, doctor.Fail, s.name, "use the same for all clients; to change it, see pawl doctor --explain REDIS-QUARANTINE", "it is %v, and %v for other clients: locks are refused", ours, theirs)
	case theirs == 0 || words[0] != s.info["run_id"]:
		e.Found(redisQuarantine, doctor.Warn, s.name, "wait", "the server is new, or was restarted: the first who asks for a lock begins a quarantine of %v", ours)
	case until > now:
		e.Found(redisQuarantine, doctor.Warn, s.name, "wait", "the server grants nothing for %s more", plain.Duration(until-now))
	default:
		e.Found(redisQuarantine, doctor.Pass, s.name, "", "%v, for all clients", ours)
	}
}
