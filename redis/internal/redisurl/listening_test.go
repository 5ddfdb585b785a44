package redisurl

import (
	"net"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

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
