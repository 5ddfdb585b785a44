package rueidis

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/deadline"
)

// Rueidis does not always return when its context ends. A request waits for the dial of another
// goroutine, and for up to a second while a connection closes. Dedicate takes no context at all.
// So such calls run on a goroutine of their own, and their callers can leave.

// grace returns how long a caller waits for rueidis after ctx has ended. At the deadline of a request
// rueidis may close its shared connection, even if the request was cancelled before. The caller
// waits for that, because its next request would otherwise fail on that connection.
func grace(ctx context.Context) time.Duration {
	const closing = 50 * time.Millisecond
	if end, ok := ctx.Deadline(); ok {
		return max(0, time.Until(end)) + closing
	}
	return closing
}

// send is c.Do, but returns soon after the deadline of ctx.
func send(ctx context.Context, c rueidis.CoreClient, cmd rueidis.Completed) rueidis.RedisResult {
	answer, err := deadline.Await(ctx, grace, func() rueidis.RedisResult { return c.Do(ctx, cmd) }, nil)
	if err != nil {
		return rueidis.NewErrorResult(err)
	}
	return answer
}

// repeatIfInterrupted calls request a second time if the context of another request has ended it.
// Rueidis dials and reads for all users of a shared connection with the context of the first one.
// When that ends, they all get its error.
//
// The first copy may have reached the server. So if the second one fails, the first error stays,
// which does not say that nothing was done. The exception is NOSCRIPT, for which the caller sends
// the source: the first copy has got the same answer, unless the server lost its scripts just then.
func repeatIfInterrupted(ctx context.Context, request func() rueidis.RedisResult) rueidis.RedisResult {
	first := request()
	err := first.NonRedisError()
	op, _ := errors.AsType[*net.OpError](err)
	dialed := op != nil && op.Op == "dial"
	interrupted := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || dialed && op.Timeout()
	if !interrupted || driver.Late(ctx) != nil {
		return first
	}
	second := request()
	if dialed {
		return second // the first copy was not sent
	}
	err = second.Error()
	if refusal, ok := rueidis.IsRedisErr(err); err == nil || rueidis.IsRedisNil(err) || ok && refusal.IsNoScript() {
		return second
	}
	return first
}

// dedicate is c.Dedicate, but returns when ctx ends.
func dedicate(ctx context.Context, c rueidis.Client) (own rueidis.DedicatedClient, giveBack func(), err error) {
	type lent struct {
		own      rueidis.DedicatedClient
		giveBack func()
	}
	l, err := deadline.Await(ctx, deadline.NoGrace, func() (l lent) {
		l.own, l.giveBack = c.Dedicate()
		return l
	}, func(l lent) { l.giveBack() })
	return l.own, l.giveBack, err
}

// finish waits for call until ctx has ended and its grace is over.
func finish(ctx context.Context, call func()) {
	_, _ = deadline.Await(ctx, grace, func() struct{} { call(); return struct{}{} }, nil) // call goes on anyway
}
