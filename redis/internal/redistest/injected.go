package redistest

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// Scripts records the scripts that a test's clients have sent. The zero value is ready to use.
type Scripts struct {
	bySum sync.Map // SHA-1 sum -> script
}

type script struct{ name, source, sum string }

func sum(source string) string {
	sum := sha1.Sum([]byte(source))
	return hex.EncodeToString(sum[:])
}

// Unhurry rewrites a script to give a notified waiter an hour to respond, instead of a second. A
// waiter then keeps its place even if it is slow, or the notification is lost.
func Unhurry(source string) string {
	return strings.ReplaceAll(source, "expiry), ms + 1000)", "expiry), ms + 3600000)")
}

// UnhurriedNode wraps node so that it sends the scripts as [Unhurry] modifies them. No other client
// may have loaded the unmodified scripts into the server.
func UnhurriedNode(node redis.Node) redis.Node { return unhurried{node} }

// UnhurriedBackend returns a backend on [UnhurriedNode], for tests that rely on the order of the queue.
func UnhurriedBackend(t testing.TB, node redis.Node) driver.Backend {
	b, err := redis.New(UnhurriedNode(node), nil)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

type unhurried struct{ redis.Node }

// Eval implements redis.Node.
func (n unhurried) Eval(ctx context.Context, source string, keys []string, args ...any) (any, error) {
	return n.Node.Eval(ctx, Unhurry(source), keys, args...)
}

// Injected wraps node so that every script and Pub/Sub message passes through the fault injector
// in. Stale replies from a replica are not simulated, because a replica rejects every script that
// decides something. The test scenarios rely on the order of the queue, so the scripts are
// rewritten by [Unhurry].
func (s *Scripts) Injected(node redis.Node, in *faulttest.Injector) redis.Node {
	return injected{node, in, s}
}

type injected struct {
	redis.Node
	in      *faulttest.Injector
	scripts *Scripts
}

// A serverError is an error that the server has sent.
type serverError struct{ error }

// RedisError marks the error as an error reply from the server.
func (serverError) RedisError() {}

var scriptName = regexp.MustCompile(`(\w+)\.lua`)

// Eval implements redis.Node. It takes the script's name from its header comment.
func (n injected) Eval(ctx context.Context, source string, keys []string, args ...any) (any, error) {
	sha, unhurried := sum(source), Unhurry(source)
	n.scripts.bySum.LoadOrStore(sha, script{scriptName.FindStringSubmatch(source)[1], unhurried, sum(unhurried)})
	return n.EvalSHA(ctx, sha, keys, args...)
}

// EvalSHA implements redis.Node. A script counts as one request whether or not the server has
// cached it, so that requests are numbered the same in every run of a scenario.
func (n injected) EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error) {
	known, ok := n.scripts.bySum.Load(sha)
	if !ok {
		return nil, serverError{errors.New("NOSCRIPT the injector has not seen it")}
	}
	s := known.(script)
	return faulttest.Send(ctx, n.in, faulttest.Request[any]{
		Name: s.name, ReadOnly: strings.HasPrefix(s.source, "#!lua flags=no-writes"),
		Refusal: serverError{errors.New("BUSY Redis is busy running a script")},
		Do: func(ctx context.Context) (any, error) {
			answer, err := n.Node.EvalSHA(ctx, s.sum, keys, args...)
			if failure.Code(err) == "NOSCRIPT" {
				return n.Node.Eval(ctx, s.source, keys, args...)
			}
			return answer, err
		},
	})
}

// Pin implements redis.Node. A delayed script may be sent after its connection has been returned,
// so the scripts use the pool instead of a pinned connection. A real WAIT would not cover them, so
// the injector simulates its reply.
func (n injected) Pin(context.Context, string) (redis.Conn, error) { return injectedConn{n}, nil }

type injectedConn struct{ injected }

var errUnconfirmed = errors.New("no replica has confirmed in time")

// Wait implements redis.Conn. All replicas confirm, or none does if the injector rejects this
// request.
func (c injectedConn) Wait(ctx context.Context, replicas int, _ time.Duration) (int, error) {
	have, err := faulttest.Send(ctx, c.in, faulttest.Request[int]{Name: "wait", ReadOnly: true, Refusal: errUnconfirmed,
		Do: func(context.Context) (int, error) { return replicas, nil },
	})
	if errors.Is(err, errUnconfirmed) {
		return 0, nil
	}
	return have, err
}

// WaitAOF implements redis.Conn.
func (c injectedConn) WaitAOF(ctx context.Context, replicas int, d time.Duration) (bool, int, error) {
	have, err := c.Wait(ctx, replicas, d)
	return err == nil, have, err
}

// Close implements redis.Conn.
func (injectedConn) Close() error { return nil }

// Subscribe implements redis.Node.
func (n injected) Subscribe(ctx context.Context, home, channel string) (redis.Subscription, error) {
	s, err := n.Node.Subscribe(ctx, home, channel)
	if err != nil {
		return nil, err
	}
	return &injectedSubscription{Subscription: s, stream: n.in.Stream()}, nil
}

type injectedSubscription struct {
	redis.Subscription
	stream *faulttest.Stream
	last   redis.Message
	copies int // how many more times to deliver last
}

// Receive implements redis.Subscription.
func (s *injectedSubscription) Receive(ctx context.Context) (redis.Message, error) {
	for s.copies == 0 {
		m, err := s.Subscription.Receive(ctx)
		if err != nil {
			return m, err
		}
		name, _, called := strings.Cut(m.Payload, " ")
		switch {
		case m.Confirmed, m.Ended:
			name = "subscription"
		case !called:
			name = "freed"
		}
		s.last, s.copies = m, s.stream.Copies(name)
	}
	s.copies--
	return s.last, nil
}
