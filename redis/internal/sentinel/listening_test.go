package sentinel

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestOnlyAnOutageStartsAVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		expired, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		var l, untracked Listening
		l.NoteMaster("a")
		for i, step := range []struct {
			after time.Duration
			ctx   context.Context
			err   error
			want  bool
		}{
			{0, t.Context(), io.EOF, false},
			{4 * time.Second, t.Context(), io.EOF, false},
			{time.Second, t.Context(), io.EOF, true},
			{0, cancelled, cancelled.Err(), false},
			{0, expired, expired.Err(), true},
			{0, t.Context(), testserver.Error("READONLY this is a replica"), true},
			{0, t.Context(), nil, false},
			{time.Minute, expired, expired.Err(), false},
			{time.Minute, t.Context(), testserver.Error("NOSCRIPT no such script"), false},
			{0, t.Context(), io.EOF, false},
			{0, t.Context(), testserver.Error("READONLY this is a replica"), true},
		} {
			time.Sleep(step.after)
			if got := l.noteResult(step.ctx, step.err); got != step.want {
				t.Errorf("step %d, %v: got %t, want %t", i, step.err, got, step.want)
			}
			if untracked.noteResult(step.ctx, step.err) {
				t.Errorf("step %d without a tracked master: got a vote, want none", i)
			}
		}
	})
}

func TestOnlyASilentSentinelConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listening
		client, sentinel := net.Pipe()
		defer sentinel.Close()
		c := l.NoteSentinel(client)
		l.NoteMaster("a")
		l.noteResult(t.Context(), io.EOF)
		closedAfter := func(d time.Duration) bool {
			time.Sleep(d)
			l.leaveAbandoned(votes{"b": {2, 1}, silent: {1, 0}})
			return client.SetDeadline(time.Time{}) != nil
		}
		if closedAfter(9 * time.Second) {
			t.Fatal("9 s after the dial: got a closed connection, want it open")
		}
		go sentinel.Write([]byte("+"))
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if closedAfter(9 * time.Second) {
			t.Fatal("9 s after a reply: got a closed connection, want it open")
		}
		if !closedAfter(time.Second) {
			t.Error("10 s after a reply: got an open connection, want it closed")
		}
	})
}

func TestAResponseDuringTheVoteKeepsTheSentinel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listening
		client, sentinel := net.Pipe()
		defer sentinel.Close()
		l.NoteSentinel(client)
		l.NoteMaster("a")
		l.noteResult(t.Context(), io.EOF)
		time.Sleep(time.Minute)
		l.noteResult(t.Context(), nil)
		l.leaveAbandoned(votes{"b": {2, 1}, silent: {1, 0}})
		if err := client.SetDeadline(time.Time{}); err != nil {
			t.Errorf("got %v, want an open connection", err)
		}
	})
}

// A replica still tells a waiter that its key is held.
func TestAResponseOfADemotedMasterDoesNotKeepTheSentinel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listening
		client, sentinel := net.Pipe()
		defer sentinel.Close()
		l.NoteSentinel(client)
		l.NoteMaster("a")
		time.Sleep(time.Minute)
		l.noteResult(t.Context(), testserver.Error("READONLY this is a replica"))
		l.noteResult(t.Context(), nil)
		time.Sleep(voteTimeout)
		l.leaveAbandoned(votes{"b": {2, 1}, silent: {1, 0}})
		if client.SetDeadline(time.Time{}) == nil {
			t.Error("got an open connection, want it closed")
		}
	})
}

func TestALookupCannotReachAMasterWithoutVotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listening
		client, sentinel := net.Pipe()
		defer sentinel.Close()
		l.NoteSentinel(client)
		l.NoteMaster("old")
		l.noteResult(t.Context(), io.EOF)
		time.Sleep(time.Minute)
		l.leaveAbandoned(votes{"new": {2, 1}, silent: {1, 0}})
		time.Sleep(9 * time.Second)
		for address, allowed := range map[string]bool{"old": true, "new": true, "other": false} {
			if err := l.NoteMaster(address); (err == nil) != allowed {
				t.Errorf("a dial of %s: got %v, want allowed = %t", address, err, allowed)
			}
		}
		time.Sleep(time.Second)
		if err := l.NoteMaster("other"); err != nil {
			t.Errorf("a later failover: got %v, want no error", err)
		}
	})
}
