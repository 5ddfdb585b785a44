package goredis_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/proto"
)

// The addresses of a mock deployment. The second master of a cluster has only the slot of the key "b".
const (
	firstMaster  = "127.0.0.1:1"
	secondMaster = "127.0.0.1:2"
	onlySentinel = "127.0.0.1:3"
)

// cheapScript is answered without Lua, so that a test can afford thousands of requests.
const cheapScript = "return 1"

// hangingScript gets no reply, nor do the later requests on its connection.
const hangingScript = "return 'a frozen shard'"

// A serialServer is a miniredis that does one thing at a time, like Redis, in virtual time. A new
// connection costs it a handshake, even if the client has given up.
type serialServer struct {
	handshake, trip time.Duration

	redis     *bufferedMiniredis
	cpu       chan struct{}
	dials     atomic.Int64
	deadUpTo  atomic.Int64 // connections from so many dials get no more replies
	dialsHang atomic.Bool
}

func newSerialServer(t *testing.T, handshake, trip time.Duration) *serialServer {
	s := &serialServer{handshake: handshake, trip: trip, redis: newMiniredis(t), cpu: make(chan struct{}, 1)}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // abandoned requests finish before miniredis closes
	return s
}

// work waits for all earlier work, and then occupies the server for d.
func (s *serialServer) work(d time.Duration) {
	s.cpu <- struct{}{}
	time.Sleep(d)
	<-s.cpu
}

// cut silences the open connections for good. Dials that begin within d hang until their timeout.
func (s *serialServer) cut(d time.Duration) {
	s.dialsHang.Store(true)
	s.deadUpTo.Store(s.dials.Load())
	time.Sleep(d)
	s.dialsHang.Store(false)
}

func (s *serialServer) dial(ctx context.Context) (net.Conn, error) {
	id, shaken := s.dials.Add(1), make(chan struct{})
	if !s.dialsHang.Load() {
		go func() {
			s.work(s.handshake)
			time.Sleep(2 * s.trip)
			close(shaken)
		}()
	}
	select {
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	case <-shaken:
	}
	near, far := net.Pipe()
	go s.serve(far, id)
	return near, nil
}

// serve replies to each pipeline a round trip after its turn.
func (s *serialServer) serve(c net.Conn, id int64) {
	defer c.Close()
	requests := make(chan string, 1000)
	go func() {
		defer close(requests)
		for r := bufio.NewReader(c); ; {
			request, err := proto.Read(r)
			if err != nil {
				return
			}
			if strings.Contains(request, hangingScript) {
				io.Copy(io.Discard, r)
				return
			}
			requests <- request
		}
	}()
	for request := range requests {
		if id <= s.deadUpTo.Load() {
			continue
		}
		s.work(0)
		time.Sleep(s.trip)
		replies := s.reply(request)
		for len(requests) > 0 {
			replies += s.reply(<-requests)
		}
		io.WriteString(c, replies)
	}
}

func (s *serialServer) reply(request string) string {
	slots := func(from, to, port int) string {
		return proto.Array(proto.Int(from), proto.Int(to), proto.Array(proto.String("127.0.0.1"), proto.Int(port)))
	}
	switch words, _ := proto.ReadStrings(request); {
	case words[0] == "eval" && words[1] == cheapScript:
		return proto.Int(1)
	case words[0] == "cluster" && words[1] == "slots":
		return proto.Array(slots(0, 3299, 1), slots(3300, 3300, 2), slots(3301, 16383, 1))
	case words[0] == "cluster":
		return proto.Error("ERR unknown subcommand")
	case words[0] == "sentinel" && words[1] == "get-master-addr-by-name":
		return proto.Strings("127.0.0.1", "1")
	case words[0] == "sentinel", words[0] == "command":
		return proto.Array()
	}
	c, err := s.redis.Miniredis.Dial() // one request needs no buffer
	if err != nil {
		return proto.Error(err.Error())
	}
	defer c.Close()
	io.WriteString(c, request)
	reply, err := proto.Read(bufio.NewReader(c))
	if err != nil {
		return proto.Error(err.Error())
	}
	return reply
}
