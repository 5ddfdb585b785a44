package redis

import (
	"context"
	"iter"
	"sync/atomic"
	"time"
)

// A Node is the interface that the backend needs from a client library. It represents a
// Redis server, or anything that behaves like one. All methods may be called concurrently.
//
// Error replies from the server have a RedisError() method, as in go-redis. Errors that
// prove that nothing was sent either wrap [driver.ErrRefused] or are dial errors from
// package net. Any other error means that the outcome is unknown.
//
// A node should retry a call only after READONLY or NOREPLICAS, which prove that nothing was
// written, and then on a new connection. If a library or proxy sends a duplicate anyway, it gets
// the same reply as the original.
type Node interface {
	Evaluator

	// Pin returns a dedicated connection to the server that owns key, for requests that must
	// share a connection. It returns ErrUnsupported if the library can't provide one.
	Pin(ctx context.Context, key string) (Conn, error)

	// Sharded reports whether the node is a cluster, where a channel lives on the same server
	// as the keys with its hash tag. The result never changes.
	Sharded() bool

	// Home returns the cluster server that owns name, which is a key or a channel. It uses the
	// library's cached slot map, and queries the cluster only if there is none. It returns ""
	// if the node is not a cluster.
	Home(ctx context.Context, name string) (string, error)

	// ReloadSlots makes the library reload that slot map in the background. It does nothing if the
	// node is not a cluster.
	ReloadSlots()

	// KeysRenamed returns the node's flag, the same in each call, which says that a hook on its client
	// renames keys. The node and its backends may set it. While it is set, the node sends no batches,
	// because a batch may skip the hook.
	KeysRenamed() *atomic.Bool

	// Subscribe opens a connection that is subscribed to channel. In a cluster it connects to the
	// server named by home, a result of Home, and fails if the channel has moved to another server.
	Subscribe(ctx context.Context, home, channel string) (Subscription, error)

	// Scan uses the SCAN command to yield the names of all keys that match pattern and have the
	// Redis type kind, such as "string". It may yield duplicates.
	Scan(ctx context.Context, pattern, kind string) iter.Seq2[string, error]
}

// ScanCount is the COUNT for each SCAN of a [Node]: how many keys the server examines, including those
// of other programs. A listing takes one round trip for this many keys, and each occupies the server for
// a few milliseconds.
const ScanCount = 5000

// An Evaluator runs scripts. It is a [Node] or one of its connections.
type Evaluator interface {
	// EvalSHA runs the script whose SHA-1 digest is sha. Each argument is a string, int, int64
	// or uint64. The reply consists of int64, string and []any values. EvalSHA returns no later
	// than ctx's deadline.
	EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error)

	// Eval runs a script that the server has not cached yet.
	Eval(ctx context.Context, script string, keys []string, args ...any) (any, error)
}

// A Conn is a single connection from a [Node]. It is not safe for concurrent use. After any
// error other than an error reply from the server, it is unusable.
type Conn interface {
	Evaluator

	// Wait uses the WAIT command to wait up to d for the given number of replicas to
	// acknowledge this connection's writes. It returns how many did.
	Wait(ctx context.Context, replicas int, d time.Duration) (int, error)

	// WaitAOF uses WAITAOF to wait until this connection's writes are in the append-only files
	// of the server and the given number of replicas. It reports whether the server has them,
	// and how many replicas do.
	WaitAOF(ctx context.Context, replicas int, d time.Duration) (server bool, have int, err error)

	// Close returns the connection to the node.
	Close() error
}

// A Subscription is a Pub/Sub connection.
type Subscription interface {
	// Subscribe adds a channel. The confirmation arrives through Receive.
	Subscribe(ctx context.Context, channel string) error

	// Unsubscribe removes a channel. The confirmation arrives through Receive.
	Unsubscribe(ctx context.Context, channel string) error

	// Receive returns the next message from the server, and detects a dead server within
	// seconds. An error terminates the subscription, which never reconnects automatically.
	// Close interrupts Receive.
	Receive(ctx context.Context) (Message, error)

	Close() error
}

// A Message is received from a [Subscription]. It carries a Payload, or reports that the
// subscription to Channel has started (Confirmed) or stopped (Ended). A subscription stops
// after Unsubscribe, or when a cluster moves the channel.
type Message struct {
	Channel, Payload string
	Confirmed, Ended bool
}
