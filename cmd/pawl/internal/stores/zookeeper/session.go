package zookeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/opening"
)

const (
	defaultTick    = 2 * time.Second  // the servers' default tickTime, which pawl assumes
	defaultSession = 40 * time.Second // the session timeout that pawl requests
)

// sessions checks that the servers allow a session timeout that is long enough for the TTL. A server
// clamps a requested timeout to its minimum and maximum, so sessions finds these bounds by requesting
// a very short timeout and a very long one. By default, the bounds are 2 and 20 times the server's
// tickTime.
func (e *exam) sessions(ctx context.Context, addrs []string) {
	tick, session := cmp.Or(opening.Duration(e.URL, "tick"), defaultTick), cmp.Or(opening.Duration(e.URL, "session"), defaultSession)
	var least, most time.Duration
	err := errors.New("no server responds")
	var addr string
	for _, addr = range addrs {
		if least, err = e.server(addr).Agree(ctx, time.Millisecond); err == nil {
			most, err = e.server(addr).Agree(ctx, math.MaxInt32*time.Millisecond)
		}
		if err == nil {
			e.ticks(ctx, addr, tick, least, most)
			break
		}
	}
	if err != nil {
		e.Found(zooKeeperTick, doctor.Unknown, "", "", "can't determine the servers' tickTime: %v", err)
		e.Found(zooKeeperSession, doctor.Unknown, "", "", "can't determine the allowed session timeouts: %v", err)
		return
	}
	agreed := min(max(session, least), most)
	need := ((e.TTL+tick)*5/4 + time.Second - 1).Truncate(time.Second)
	switch longest := agreed*4/5 - tick; {
	case e.TTL <= longest:
		e.Found(zooKeeperSession, doctor.Pass, "", "", "the session timeout on %s is %v, which is enough for a TTL of %v", addr, agreed, longest)
	case need <= most:
		e.Found(zooKeeperSession, doctor.Fail, "", "add session="+need.String()+" to the URL", "the session timeout is %v, so the maximum TTL is %v, not %v", agreed, longest, e.TTL)
	default:
		e.Found(zooKeeperSession, doctor.Fail, "", fmt.Sprintf("set maxSessionTimeout=%d in zoo.cfg on all servers, and session=%v in the URL", need.Milliseconds(), need),
			"the servers limit the session timeout to %v, so the maximum TTL is %v, not %v", most, most*4/5-tick, e.TTL)
	}
}

// ticks checks that the server's tickTime is no longer than the tickTime that the URL assumes, which is
// the argument ours.
//
// The arguments least and most are the shortest and longest session timeouts that the server allows. By
// default they are 2 and 20 times its tickTime. If the server does not report its tickTime, and the two
// have that ratio, ticks takes half of the shortest timeout as the tickTime.
func (e *exam) ticks(ctx context.Context, addr string, ours, least, most time.Duration) {
	theirs := e.server(addr).Tick(ctx)
	if theirs == 0 && most == 10*least {
		theirs = least / 2
	}
	switch {
	case theirs == 0:
		e.Found(zooKeeperTick, doctor.Unknown, "", "add conf to 4lw.commands.whitelist, or compare tickTime in zoo.cfg", "the servers do not report their tickTime; pawl assumes %v", ours)
	case theirs > ours:
		e.Found(zooKeeperTick, doctor.Fail, "", "add tick="+theirs.String()+" to the URL", "tickTime is %v, but this URL assumes %v: a lease may be shorter than its TTL", theirs, ours)
	default:
		e.Found(zooKeeperTick, doctor.Pass, "", "", "tickTime on %s is %v, and pawl assumes %v", addr, theirs, ours)
	}
}
