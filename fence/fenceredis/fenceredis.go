// Package fenceredis guards data in Redis. A single Lua script checks the fencing token, records
// it, and runs your write commands.
//
//	guard := fenceredis.New(goredis.NewNode(rdb))
//	...
//	err = fence.Do(ctx, guard, "invoice:42", func(ctx context.Context) error {
//		fenceredis.Queue(ctx, []string{"invoice:42"}, "HSET", "invoice:42", "paid", 1)
//		return nil
//	})
//
// The data and the locks need not be on the same server.
package fenceredis

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/scriptsum"
)

//go:embed write.lua
var script string

// sha is the script's SHA-1 digest, for EVALSHA. It is never modified.
var sha = scriptsum.Of(script)

// An Evaluator runs Lua scripts on a Redis server. Use the result of goredis.NewNode, or any
// other implementation that follows the contract of Evaluator in pawl's redis package.
type Evaluator interface {
	EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error)
	Eval(ctx context.Context, script string, keys []string, args ...any) (any, error)
}

// A Guard protects the data on one Redis server or cluster. It stores each resource's highest
// tokens (its [fence.Mark]) there too, in a key without an expiry, which is replicated or lost
// together with the data. These keys must not be evicted, so set maxmemory-policy to noeviction
// or to a volatile-* policy. If such a key is missing, and the server's INFO shows that it may
// have been evicted, Do returns [pawl.ErrUnsupported].
type Guard struct{ on Evaluator }

// New returns a guard for the data on e's server. It does no I/O, and panics if e is nil.
func New(e Evaluator) *Guard {
	if e == nil {
		panic("fenceredis: the evaluator is nil")
	}
	return &Guard{on: e}
}

// Do implements [fence.Guard]. It first calls write, which queues its commands with [Queue]. If
// write returns nil, Do sends the token check and the commands in one request, which runs
// atomically. This means that write is called even for a stale token, but its commands are then
// not run. If write fails or panics, nothing is sent.
//
// As in MULTI, a failing command does not undo the commands before it. Do returns that command's error,
// and the token stays recorded. After a connection error it is unknown whether the commands ran.
//
// In Redis Cluster, the key that records the tokens must be in the same slot as the keys that you
// write. Its slot follows from the resource name, so either give that name and your keys the same
// hash tag, or use the written key as the resource name. In the second case the key must not
// contain a }, except at the end of a hash tag.
func (g *Guard) Do(ctx context.Context, resource string, token pawl.Token, write func(ctx context.Context) error) error {
	inner, err := fence.Enter(ctx, g, resource, token)
	if err != nil {
		return err
	}
	resource, token.Key = strings.Clone(resource), strings.Clone(token.Key) // copied, because the request and the error can outlive Do, and a web framework may reuse these bytes
	q := new(queue)
	if err := write(context.WithValue(inner, queueKey{}, q)); err != nil {
		return err
	}
	keys, args, err := q.close(resource, token)
	if err != nil {
		return err
	}
	if ctx.Err() != nil { // the lease may have been lost while write ran
		return context.Cause(ctx)
	}
	answer, err := g.on.EvalSHA(ctx, sha, keys, args...)
	if err != nil && unknown(err) {
		answer, err = g.on.Eval(ctx, script, keys, args...)
	}
	if err != nil {
		return fmt.Errorf("fenceredis: write to %q: %w", resource, err)
	}
	return q.answered(answer, resource, token)
}

// boundScript compares the lock in the mark KEYS[1] with ARGV[1]. It uses no command that write.lua
// does not, so that the same ACL permits it.
const boundScript = `return redis.call('HMGET', KEYS[1], 'lock')[1] == ARGV[1] and 'bound' or 'unbound'`

// BoundTo implements [fence.Inspector].
func (g *Guard) BoundTo(ctx context.Context, resource, key string) (bool, error) {
	answer, err := g.on.Eval(ctx, boundScript, []string{mark(resource)}, strings.Clone(key))
	if err != nil {
		return false, fmt.Errorf("fenceredis: read the stored tokens of %q: %w", resource, err)
	}
	return answer == "bound", nil
}

// unknown reports whether err is NOSCRIPT: the server has not cached the script, as after a
// restart, a failover, or SCRIPT FLUSH.
func unknown(err error) bool {
	var sent interface {
		error
		RedisError()
	}
	return errors.As(err, &sent) && strings.HasPrefix(sent.Error(), "NOSCRIPT")
}

// mark returns the name of the Redis key that stores the highest tokens of resource. In a cluster,
// that key is in the same hash slot as a key named resource. The exception is a resource name that
// contains a } but no hash tag.
func mark(resource string) string {
	switch {
	case hasTag(resource):
		return "pawl.mark.tag:" + resource
	case strings.Contains(resource, "}"):
		return "pawl.mark.whole:" + resource
	}
	return "pawl.mark:{" + resource + "}"
}

// hasTag reports whether name has a hash tag, by the rules of Redis Cluster.
func hasTag(name string) bool {
	_, after, found := strings.Cut(name, "{")
	return found && strings.IndexByte(after, '}') > 0
}
