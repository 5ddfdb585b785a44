package fenceredis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// maxWords limits the arguments of a command, including its name. A Lua script can't pass many more
// in one call.
const maxWords = 4000

// A Reply receives the result of a command that was passed to [Queue].
type Reply struct {
	// Value is the server's reply: an int64, a string, an []any of these, or nil. It is valid after
	// [Guard.Do] has returned nil.
	Value any
}

// Queue adds a command to a [Guard.Do] call. Pass the context that Do gave to the write function.
// The variadic arguments are the command's name and arguments, each a string, int, int64 or uint64.
// The keys slice must list every Redis key that the command uses, because Redis Cluster needs to
// know them. Queue sends nothing itself, so a command can't use the result of another. It is safe
// for concurrent use.
//
// Queue panics if it is called outside Do, or after the write function has returned, because the
// command would be lost.
func Queue(ctx context.Context, keys []string, words ...any) *Reply {
	q, ok := ctx.Value(queueKey{}).(*queue)
	if !ok {
		panic("fenceredis: Queue was called outside of Do")
	}
	return q.add(keys, words)
}

type queueKey struct{}

// A queue collects the commands that one write function passes to [Queue].
type queue struct {
	mu       sync.Mutex
	closed   bool // guarded by mu
	keys     []string
	commands [][]any
	replies  []*Reply
}

func (q *queue) add(keys []string, words []any) *Reply {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		panic("fenceredis: Queue was called after the write function returned")
	}
	r := new(Reply)
	// Copy the strings. The request may be sent after a cancelled Do has returned, and by then a web
	// framework may have reused their bytes for its next request.
	for _, key := range keys {
		q.keys = append(q.keys, strings.Clone(key))
	}
	words = slices.Clone(words)
	for i, word := range words {
		if text, ok := word.(string); ok {
			words[i] = strings.Clone(text)
		}
	}
	q.commands = append(q.commands, words)
	q.replies = append(q.replies, r)
	return r
}

// close stops the queue from accepting commands, and returns the keys and arguments for the script.
func (q *queue) close(resource string, token pawl.Token) (keys []string, args []any, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	mode := "x"
	if token.Shared {
		mode = "s"
	}
	keys, args = append([]string{mark(resource)}, q.keys...), []any{token.Key, mode, token.Number}
	for _, words := range q.commands {
		if len(words) == 0 || len(words) > maxWords {
			return nil, nil, &pawl.FieldError{Field: "words", Why: fmt.Sprintf("has %d elements: a command must have 1 to %d", len(words), maxWords)}
		}
		args = append(append(args, len(words)), words...)
	}
	return keys, args, nil
}

// answered parses the script's reply. It fills in the Reply of each command, or returns why the
// write was rejected.
func (q *queue) answered(answer any, resource string, token pawl.Token) error {
	values, _ := answer.([]any)
	word := func(i int) string {
		if i >= len(values) {
			return ""
		}
		s, _ := values[i].(string)
		return s
	}
	switch word(0) {
	case "done":
		if len(values) == 1+len(q.replies) {
			for i, r := range q.replies {
				r.Value = values[1+i]
			}
			return nil
		}
	case "stale":
		if highest, err := pawl.ParseToken(token.Key + ":" + word(1) + ":" + word(2)); err == nil {
			return &fence.StaleError{Resource: resource, Token: token, Highest: highest}
		}
	case "evicts":
		return fmt.Errorf("fenceredis: write to %q: %w: maxmemory-policy is %s and the server has evicted keys, so it may have forgotten the highest token: run CONFIG SET maxmemory-policy noeviction", resource, pawl.ErrUnsupported, word(1))
	case "other":
		return &fence.OtherLockError{Resource: resource, Token: token, Key: word(1)}
	}
	return errors.New("fenceredis: unexpected reply to the guard's script")
}
