package redisurl

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

type errorReply string

func (e errorReply) Error() string { return string(e) }
func (errorReply) RedisError()     {}

func TestOnlyASignOfAFailoverStartsAVote(t *testing.T) {
	var l Listening
	if l.wantsVote(t.Context(), io.EOF) {
		t.Error("without a tracked master: got a vote, want none")
	}
	l.NoteMaster("a")
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want bool
	}{
		{t.Context(), io.EOF, true},
		{expired, expired.Err(), true},
		{t.Context(), errorReply("READONLY You can't write against a read only replica."), true},
		{t.Context(), nil, false},
		{cancelled, cancelled.Err(), false},
		{t.Context(), errorReply("NOSCRIPT No matching script."), false},
	} {
		if got := l.wantsVote(c.ctx, c.err); got != c.want {
			t.Errorf("wantsVote(%v): got %t, want %t", c.err, got, c.want)
		}
	}
}

func TestOnlyASilentSentinelConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listening
		client, sentinel := net.Pipe()
		defer sentinel.Close()
		c := l.NoteSentinel(client)
		l.NoteMaster("a")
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
