package redis

import (
	"context"
	"crypto/sha1"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/pawlock/pawl/driver"
)

// A request to a server is a script, the names of the keys that it may touch, and a
// deadline on the clock of that server. This file makes and sends them; reply.go reads
// the answers.

//go:embed scripts/*.lua
var scripts embed.FS

// A script is one operation, as the server runs it. It is read when it is first run:
// a program that can use Redis need not do so each time it starts.
type script struct {
	name string

	once     sync.Once
	contents string // written by once, as are the fields below
	sum      string
	bare     string // contents without the script flags
	bareSum  string
}

// The scripts. Each is read once, and then nothing changes it.
var (
	takeScript      = &script{name: "take.lua"}
	leaveScript     = &script{name: "leave.lua"}
	acquireScript   = &script{name: "acquire.lua"}
	renewScript     = &script{name: "renew.lua"}
	releaseScript   = &script{name: "release.lua"}
	revokeScript    = &script{name: "revoke.lua"}
	inspectScript   = &script{name: "inspect.lua"}
	bootstrapScript = &script{name: "bootstrap.lua"}
	factsScript     = &script{name: "facts.lua"}
	checkScript     = &script{name: "check.lua"}
	rightsScript    = &script{name: "rights.lua"}
	recallScript    = &script{name: "recall.lua"}
	readmitScript   = &script{name: "readmit.lua"}
)

func (s *script) source() string {
	s.once.Do(s.read)
	return s.contents
}

// sha returns the name that the server has for the script.
func (s *script) sha() string {
	s.once.Do(s.read)
	return s.sum
}

func (s *script) read() {
	s.contents = strings.Replace(embedded(s.name), "-- prelude.lua is put in here.\n", embedded("prelude.lua"), 1)
	s.bare = s.contents
	if strings.HasPrefix(s.bare, "#!") {
		s.bare = "--" + s.bare
	}
	sum, bareSum := sha1.Sum([]byte(s.contents)), sha1.Sum([]byte(s.bare))
	s.sum, s.bareSum = hex.EncodeToString(sum[:]), hex.EncodeToString(bareSum[:])
}

// rejectsFlags reports whether a server took the script flags for a syntax error, as Redis 6
// and miniredis do. The script has not run.
func rejectsFlags(err error) bool {
	return err != nil && strings.Contains(err.Error(), "ompiling script") && strings.Contains(err.Error(), "'#'")
}

func embedded(name string) string {
	source, err := scripts.ReadFile("scripts/" + name)
	if err != nil {
		panic(err) // embedded: it is there or the package does not build
	}
	return string(source)
}

// run runs s on the node.
func (b *backend) run(ctx context.Context, s *script, k keys, args ...any) (*reply, error) {
	return b.runOn(ctx, b.node, s, k, args...)
}

// runOn runs s and reads the beginning of its answer.
func (b *backend) runOn(ctx context.Context, on Evaluator, s *script, k keys, args ...any) (*reply, error) {
	answer, err := b.evaluate(ctx, on, s, k, args...)
	if err != nil {
		return nil, err
	}
	switch answer := answer.(type) {
	case []any:
		return &reply{script: s, values: answer}, nil
	case int64: // short for what there mostly is to say
		if answer > codeDone {
			return &reply{script: s, values: []any{int64(codeDone), answer}, short: true}, nil
		}
	}
	return nil, fmt.Errorf("%s: the server's answer is neither an array nor a time, but %v", s.name, answer)
}

// evaluate runs s, sending its source if the server has forgotten it: after a
// restart, a failover, or SCRIPT FLUSH.
func (b *backend) evaluate(ctx context.Context, on Evaluator, s *script, k keys, args ...any) (any, error) {
	keys := k.slice()
	sha, source := s.sha(), s.source()
	if b.flagless.Load() {
		sha, source = s.bareSum, s.bare
	}
	answer, err := on.EvalSHA(ctx, sha, keys, args...)
	if err != nil && code(err) == "NOSCRIPT" {
		answer, err = on.Eval(ctx, source, keys, args...)
		if rejectsFlags(err) {
			b.flagless.Store(true)
			answer, err = on.Eval(ctx, s.bare, keys, args...)
		}
	}
	if err == nil {
		return answer, nil
	}
	if node, ok := on.(Node); ok && !node.Sharded() && (code(err) == "MOVED" || code(err) == "CROSSSLOT") {
		return nil, fmt.Errorf("%w: the server is one of a cluster, and others have the key: connect to it as a cluster, redis+cluster:// (%w)", driver.ErrUnsupported, err)
	}
	return nil, explain(err, s, k)
}

// brief runs a script that answers 0 if it has done nothing.
func (b *backend) brief(ctx context.Context, on Evaluator, s *script, k keys, args ...any) (int64, error) {
	answer, err := b.evaluate(ctx, on, s, k, args...)
	if err != nil {
		return 0, err
	}
	n, ok := answer.(int64)
	if text, isText := answer.(string); isText {
		n, err = strconv.ParseInt(text, 10, 64)
		ok = err == nil
	}
	if !ok || n < 0 {
		return 0, fmt.Errorf("%s: the server's answer is %v, which is no number from 0 up", s.name, answer)
	}
	if n == 0 {
		b.fast.skip()
	}
	return n, nil
}

// derived begins the names of the keys that go with a lock.
const derived = "pawl."

// names gives keys the names that they have in the store.
type names struct{ prefix string }

// keys are the KEYS of the scripts, in order. If a script does not use a key, it is "".
type keys struct{ lock, line, shares, claims, fence, node string }

func (k keys) slice() []string {
	all := make([]string, 0, 6)
	for _, name := range [...]string{k.lock, k.line, k.shares, k.claims, k.fence, k.node} {
		if name != "" {
			all = append(all, name)
		}
	}
	return all
}

// node returns the name of the marker of the restart quarantine.
func (n names) node() string { return derived + "node:" + n.prefix }

// of returns the names for key. All of them are in one hash slot: that of the
// hash tag in the name of the lock if it has one, else of the whole name.
func (n names) of(key string) keys {
	lock := n.lock(key)
	before, after := braces(lock)
	// They are cut from one string: every request makes them anew.
	const line, shares, claims, fence = derived + "line:", derived + "shares:", derived + "claims:", derived + "fence:"
	tagged := before + lock + after
	all := line + tagged + shares + tagged + claims + tagged + fence + tagged
	next := func(kind string) (name string) {
		name, all = all[:len(kind)+len(tagged)], all[len(kind)+len(tagged):]
		return name
	}
	return keys{lock: lock, line: next(line), shares: next(shares), claims: next(claims), fence: next(fence)}
}

// claimsOf returns the name of the claims on lock alone.
func claimsOf(lock string) string {
	before, after := braces(lock)
	return derived + "claims:" + before + lock + after
}

// braces returns what makes a hash tag of the name of a lock, unless it has one.
func braces(lock string) (before, after string) {
	if _, _, ok := hashTag(lock); ok {
		return "", ""
	}
	return "{", "}"
}

// lock escapes key, so that the whole name in braces is one hash tag. A } would end the
// tag early, unless it ends a hash tag of the key itself.
func (n names) lock(key string) string {
	if !strings.ContainsAny(key, "%}") {
		return n.prefix + key
	}
	key = strings.ReplaceAll(key, "%", "%25")
	name := n.prefix + key
	_, end, ok := hashTag(name)
	if !ok {
		return n.prefix + strings.ReplaceAll(key, "}", "%7D")
	}
	if end < len(n.prefix) { // the tag is the prefix's own
		return n.prefix + strings.ReplaceAll(key, "}", "%7D")
	}
	end -= len(n.prefix)
	return n.prefix + strings.ReplaceAll(key[:end], "}", "%7D") + "}" + strings.ReplaceAll(key[end+1:], "}", "%7D")
}

// key is the inverse of lock. It reports false for what lock never returns.
func (n names) key(name string) (string, bool) {
	escaped, ok := strings.CutPrefix(name, n.prefix)
	if !ok || escaped == "" {
		return "", false
	}
	key := strings.ReplaceAll(strings.ReplaceAll(escaped, "%7D", "}"), "%25", "%")
	return key, n.lock(key) == name
}

// pattern matches the names of all keys that begin with prefix, and a few
// more: what follows the first character that may be escaped is left open.
func (n names) pattern(prefix string) string {
	if i := strings.IndexAny(prefix, "%{}"); i >= 0 {
		prefix = prefix[:i]
	}
	return globEscaper.Replace(n.prefix+prefix) + "*"
}

var globEscaper = strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`, `\`, `\\`)

// hashTag returns where the hash tag of name begins and ends, by the rules of Redis
// Cluster. The tag is the text between the first { and the first } after it. If that text
// is empty, there is no tag.
func hashTag(name string) (start, end int, ok bool) {
	open := strings.IndexByte(name, '{')
	if open < 0 {
		return 0, 0, false
	}
	n := strings.IndexByte(name[open+1:], '}')
	if n <= 0 {
		return 0, 0, false
	}
	return open + 1, open + 1 + n, true
}

// validatePrefix refuses what would part the keys of a lock, or mix locks up
// with the keys that keep their lines.
func validatePrefix(p string) error {
	invalid := func(why string) error {
		return &driver.FieldError{Field: "Prefix", Why: fmt.Sprintf("%q %s", p, why)}
	}
	before, rest, opened := strings.Cut(p, "{")
	tag, after, closed := strings.Cut(rest, "}")
	switch {
	case !utf8.ValidString(p):
		return invalid("is not UTF-8")
	case strings.HasPrefix(derived, p) || strings.HasPrefix(p, derived):
		return invalid("would mix locks with pawl's own keys, which begin with " + derived)
	case strings.Contains(before, "}"), opened && (!closed || tag == "" || strings.ContainsAny(tag+after, "{}")):
		return invalid("has braces that are not one hash tag, as in {tag}")
	}
	return nil
}

// A clock knows the server's clock from its answers, so that a request can say
// until when its sender waits. The zero value knows nothing yet.
type clock struct {
	home string // the server of a cluster, empty without one
	last atomic.Pointer[reading]

	evicts   atomic.Bool // the server's maxmemory-policy lets it evict keys
	entitled atomic.Bool // the user has the rights that a claim takes, or had them once
}

// Clocks are those of all servers that the backend has heard of: one, unless it
// is a cluster. The zero value is ready.
type clocks struct {
	one  clock
	many sync.Map // name of the server -> *clock
}

// clockOf returns the clock of the server that has k. Where that can't be told it
// is one that knows nothing.
func (b *backend) clockOf(ctx context.Context, k keys) *clock {
	if !b.sharded {
		return &b.clocks.one
	}
	home, err := b.node.Home(ctx, k.lock)
	if err != nil {
		return new(clock)
	}
	c, ok := b.clocks.many.Load(home)
	if !ok {
		c, _ = b.clocks.many.LoadOrStore(home, &clock{home: home})
	}
	return c.(*clock)
}

// A reading is the server's time in one answer. The clock stood there at some
// moment between the request and the answer.
type reading struct {
	answered time.Time // monotonic
	server   time.Time
	took     time.Duration // the exchange
}

// A reading is replaced by one that is more exact, or when it is old: clocks
// drift, and are set.
const readingLife = 10 * time.Second

// known reports whether the clock can tell a deadline.
func (c *clock) known() bool { return c.last.Load() != nil }

// learn takes note of the server's time in an answer, just received, to a
// request sent at sent. If it must be believed, the reading before has proved
// wrong.
func (c *clock) learn(sent, server time.Time, must bool) {
	now := time.Now()
	took, old := now.Sub(sent), c.last.Load()
	if must || old == nil || took <= old.took || now.Sub(old.answered) > readingLife {
		c.last.Store(&reading{answered: now, server: server, took: took}) // if two answers overtake each other, either is good enough
	}
}

// deadline returns the deadline of ctx on the server's clock, in microseconds,
// and 0 if there is none or the server's clock is not known yet. It is never
// late, and early by no more than the exchange of the reading took: a slow
// answer must not let a later request be granted after its time.
func (c *clock) deadline(ctx context.Context) int64 {
	d, ok := ctx.Deadline()
	r := c.last.Load()
	if !ok || r == nil {
		return 0
	}
	return r.server.Add(d.Sub(r.answered)).UnixMicro()
}

// learnClock returns the clock of the server that has keys. Before the first request with
// a deadline it asks for the time there: otherwise that request, delivered late, would be
// granted after its sender gave up. The same answer tells whether the user has all rights
// that a claim takes, so that no lock is granted that can't be renewed.
func (b *backend) learnClock(ctx context.Context, keys keys) (*clock, error) {
	clock := b.clockOf(ctx, keys)
	if _, ok := ctx.Deadline(); !ok || clock.known() && clock.entitled.Load() {
		return clock, nil
	}
	if err := driver.Late(ctx); err != nil {
		return nil, err
	}
	sent := time.Now()
	r, err := b.run(ctx, rightsScript, keys)
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("%w (the connection was closed; a proxy without HELLO, such as twemproxy, does that: connect to Redis itself)", err)
		}
		if !errors.Is(err, driver.ErrRefused) && !driver.Final(err) {
			err = fmt.Errorf("%w: %w", driver.ErrRefused, err) // to ask is to do nothing
		}
		return nil, err
	}
	now := time.UnixMicro(r.int())
	evicts := r.more() && r.values[0] == int64(1)
	if evicts {
		r.int()
	}
	if r.more() {
		return nil, lacks(r)
	}
	if r.err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrRefused, r.err)
	}
	if clock = b.clockOf(ctx, keys); clock.home == "" && b.sharded {
		return nil, fmt.Errorf("%w: the cluster is moving the key", driver.ErrRefused)
	}
	clock.learn(sent, now, false)
	clock.evicts.Store(evicts)
	clock.entitled.Store(true)
	return clock, nil
}

// lacks is the error for a user who may not run the commands that r names.
func lacks(r *reply) error {
	var rights []string
	for r.more() {
		if right := "+" + r.string(); !slices.Contains(rights, right) {
			rights = append(rights, right)
		}
	}
	return fmt.Errorf("%w: %w: the user may not run all that a lock takes: ACL SETUSER name %s (docs/protocol.md has all rights, and the patterns of keys)",
		driver.ErrRefused, fs.ErrPermission, strings.Join(rights, " "))
}
