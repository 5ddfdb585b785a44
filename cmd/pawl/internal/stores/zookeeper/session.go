package zookeeper

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"syscall"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/opening"
)

const (
	defaultTick    = 2 * time.Second  // of the servers, and what pawl takes it to be
	defaultSession = 40 * time.Second // that pawl asks for
)

// sessions compares the TTL with what the servers agree to. They tell the bounds of a
// session to everybody who asks for one that is too short or too long, and by default
// these are two and twenty ticks.
func (e *exam) sessions(ctx context.Context) {
	tick, session := cmp.Or(opening.Duration(e.URL, "tick"), defaultTick), cmp.Or(opening.Duration(e.URL, "session"), defaultSession)
	var least, most time.Duration
	err := errors.New("no server answers")
	for _, h := range e.URL.Hosts {
		if least, err = e.agree(ctx, h.Addr(), time.Millisecond); err == nil {
			most, err = e.agree(ctx, h.Addr(), math.MaxInt32*time.Millisecond)
		}
		if err == nil {
			e.ticks(ctx, h.Addr(), tick, least, most)
			break
		}
	}
	if err != nil {
		e.Found(zooKeeperTick, doctor.Unknown, "", "", "the servers do not tell their tickTime: %v", err)
		e.Found(zooKeeperSession, doctor.Unknown, "", "", "the servers do not tell how long a session may be: %v", err)
		return
	}
	agreed := min(max(session, least), most)
	need := ((e.TTL+tick)*5/4 + time.Second - 1).Truncate(time.Second)
	switch longest := agreed*4/5 - tick; {
	case e.TTL <= longest:
		e.Found(zooKeeperSession, doctor.Pass, "", "", "a session lasts %v, which is enough for a TTL of %v", agreed, longest)
	case need <= most:
		e.Found(zooKeeperSession, doctor.Fail, "", "add session="+need.String()+" to the URL", "a session lasts %v, so that a TTL is %v at most, and not %v", agreed, longest, e.TTL)
	default:
		e.Found(zooKeeperSession, doctor.Fail, "", fmt.Sprintf("maxSessionTimeout=%d in zoo.cfg of all servers, and session=%v in the URL", need.Milliseconds(), need),
			"the servers end a session after %v, so that a TTL is %v at most, and not %v", most, most*4/5-tick, e.TTL)
	}
}

// ticks compares the servers' tickTime with what the URL says of it. Where it is not
// told the shortest session gives it away, unless that was set as well.
func (e *exam) ticks(ctx context.Context, addr string, ours, least, most time.Duration) {
	var theirs time.Duration
	text, err := e.word(ctx, addr, "conf")
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, "tickTime="); ok && err == nil {
			theirs = doctor.Span(strings.TrimSpace(value), time.Millisecond)
		}
	}
	if theirs == 0 && most == 10*least {
		theirs = least / 2
	}
	switch {
	case theirs == 0:
		e.Found(zooKeeperTick, doctor.Unknown, "", "add conf to 4lw.commands.whitelist, or compare tickTime in zoo.cfg", "tickTime is not told; pawl takes it to be %v", ours)
	case theirs > ours:
		e.Found(zooKeeperTick, doctor.Fail, "", "add tick="+theirs.String()+" to the URL", "tickTime is %v, and pawl takes it to be %v: a lock may end while its holder believes in it", theirs, ours)
	default:
		e.Found(zooKeeperTick, doctor.Pass, "", "", "tickTime is %v, and pawl allows for %v", theirs, ours)
	}
}

// agree asks a server for a session, and returns how long the server lets it be. The
// shortest may be over on a busy server before there is an answer: then it asks again.
func (e *exam) agree(ctx context.Context, addr string, session time.Duration) (agreed time.Duration, err error) {
	for range 10 {
		if agreed, err = e.session(ctx, addr, session); err == nil || !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, errNoSession) {
			break
		}
	}
	return agreed, err
}

var errNoSession = errors.New("the server refuses a session")

// session begins a session, and ends it.
func (e *exam) session(ctx context.Context, addr string, session time.Duration) (time.Duration, error) {
	c, err := e.dial(ctx, addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(5 * doctor.Patience)); err != nil {
		return 0, err
	}
	// Version, last zxid, timeout, session and password of none.
	hello := binary.BigEndian.AppendUint32(make([]byte, 0, 48), 44)
	hello = append(hello, make([]byte, 12)...)
	hello = binary.BigEndian.AppendUint32(hello, uint32(session.Milliseconds()))
	hello = append(hello, make([]byte, 8)...)
	hello = binary.BigEndian.AppendUint32(hello, 16)
	hello = append(hello, make([]byte, 16)...)
	if _, err := c.Write(hello); err != nil {
		return 0, err
	}
	var answer struct{ Length, Version, Timeout int32 }
	if err := binary.Read(c, binary.BigEndian, &answer); err != nil {
		return 0, err
	}
	if answer.Length < 8 || answer.Length > 1<<10 || answer.Timeout <= 0 {
		return 0, errNoSession
	}
	if _, err := io.CopyN(io.Discard, c, int64(answer.Length)-8); err != nil {
		return 0, err
	}
	const closeSession = -11
	end := binary.BigEndian.AppendUint32(nil, 8)
	end = binary.BigEndian.AppendUint32(end, 1)
	end = binary.BigEndian.AppendUint32(end, uint32(0x100000000+closeSession))
	if _, err := c.Write(end); err == nil {
		_, _ = io.Copy(io.Discard, c) // until the server closes: the session has ended then
	}
	return time.Duration(answer.Timeout) * time.Millisecond, nil
}
