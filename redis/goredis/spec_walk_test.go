package goredis_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// Any claim may send any request at any time, so the sequences have duplicates and late requests.
func TestTheScriptsFollowTheSpecification(t *testing.T) {
	t.Parallel()
	key, seen := newScriptedKey(t), make(map[string]int)
	for seed := range uint64(120) {
		w := walk{
			key:        key,
			random:     rand.New(rand.NewPCG(seed, 0)),
			quarantine: seed%7 == 0,
			tokens:     make(map[string]int64),
			trace:      []string{fmt.Sprint("seed ", seed)},
			seen:       seen,
		}
		w.flush()
		capacity, claims := 1+w.random.IntN(4), make([]sizedClaim, 1+seed%5)
		for step := range 50 {
			c := &claims[w.random.IntN(len(claims))]
			retires := c.id != "" && w.spec.expired(*c) && w.random.IntN(2) == 0
			if c.id == "" || retires {
				*c = sizedClaim{fmt.Sprint("c", step), pick(w.random, 1, 1+w.random.IntN(capacity)), capacity}
			}
			w.step(*c)
		}
	}
	rare := []string{"take", "leave", fmt.Sprint("acquire: ", quarantined), fmt.Sprint("downgrade: ", succeeded), fmt.Sprint("force: ", succeeded)}
	for _, event := range rare {
		if seen[event] < 20 {
			t.Errorf("got %q %d times, want the sequences to cover it at least 20 times", event, seen[event])
		}
	}
}

// A walk sends one random sequence of requests to both the scripts and the specification.
type walk struct {
	key          *scriptedKey
	spec         spec
	random       *rand.Rand
	quarantine   bool             // the clients have configured one
	tokens       map[string]int64 // of each claim's newest grant
	highestToken int64            // that any grant has reserved
	trace        []string         // the sequence so far, for the failure message
	seen         map[string]int   // how often each request had each outcome, and each fast path acted
}

// Values for the mode argument of acquire.lua.
const (
	modeTry          = 0
	modeQueue        = 1
	modeDowngrade    = 2
	modeRaiseCounter = 16
)

const lockKeys = "lock line shares claims fence "

// step sends a random request of c, flushes the server, or lets time pass.
func (w *walk) step(c sizedClaim) {
	const minHold = 500 * time.Millisecond
	w.advance(pick[time.Duration](w.random, 0, 1, 40, 40) * time.Microsecond)
	now, token := w.spec.now, cmp.Or(w.tokens[c.id], 1)
	switch move := w.random.IntN(40); {
	case move < 14:
		w.check("acquire", c, w.acquire(c, modeQueue, now), w.spec.acquire(c, true, now))
	case move < 17:
		w.check("try", c, w.acquire(c, modeTry, now), w.spec.acquire(c, false, now))
	case move < 18:
		past := now.Add(-time.Microsecond)
		w.check("late acquire", c, w.acquire(c, modeQueue, past), w.spec.acquire(c, true, past))
	case move < 21:
		c.weight = 1
		w.check("downgrade", c, w.acquire(c, modeDowngrade, now), w.spec.downgrade(c))
	case move < 24:
		w.check("renew", c, w.run("renew", lockKeys, c.id, token, specTTL.Milliseconds(), 0), w.spec.renew(c))
	case move < 29:
		w.check("release", c, w.release(c, token), w.spec.release(c, 0))
	case move < 30:
		w.check("release with a minimum hold", c, w.run("release", lockKeys, c.id, token, minHold.Milliseconds()), w.spec.release(c, minHold))
	case move < 32:
		w.check("withdraw", c, w.run("release", lockKeys, c.id, 0, 0), w.spec.withdraw(c))
	case move < 33:
		w.check("force", c, w.run("revoke", lockKeys, c.id, "f", "by", "why"), w.spec.forceRelease(c))
	case move < 34:
		w.check("release with another token", c, w.release(c, token+1), notHeld)
	case move < 35 && w.quarantine:
		w.flush()
	default:
		// The scripts round expiries to milliseconds, so these steps never add up to a TTL.
		w.advance(pick(w.random, 300*time.Millisecond, 600*time.Millisecond))
	}
}

func (w *walk) check(request string, c sizedClaim, reply []any, want outcome) {
	w.trace = append(w.trace, fmt.Sprint(request, " ", c, ": ", reply))
	w.seen[fmt.Sprint(request, ": ", want)]++
	if reply[0] != int64(want) {
		w.fail("got the outcome %d, want %d", reply[0], want)
	}
}

// acquire runs acquire.lua, and also take.lua if a client could use it.
func (w *walk) acquire(c sizedClaim, mode int, deadline time.Time) []any {
	ttl, flags, block := specTTL.Milliseconds(), pick(w.random, 0, modeRaiseCounter), pick(w.random, 1, 16, 17, 1000)
	keys, args := lockKeys+"counter", []any{c.id, ttl, c.weight, c.capacity, deadline.UnixMicro(), mode + flags, block, 0, "channel", "label", ""}
	if w.quarantine {
		keys, args = lockKeys+"node counter", append(args, ttl, 0, "")
	}
	var fast *fastResult
	if c.weight == c.capacity && mode != modeDowngrade && !w.quarantine {
		fast = w.runFastPath("take", "lock claims fence counter", c.id, ttl, deadline.UnixMicro(), "", flags, 0, block)
	}
	reply := w.run("acquire", keys, args...)
	if reply[0] != int64(succeeded) {
		w.checkFastPath(fast, 0)
		return reply
	}
	token, reserved := reply[2].(int64), reply[3].(int64)
	w.checkFastPath(fast, token)
	w.checkToken(c, token, reserved)
	return reply
}

// checkToken must run before the specification learns of the grant.
func (w *walk) checkToken(c sizedClaim, token, reserved int64) {
	switch retry := w.spec.holds(c); {
	case retry && token != w.tokens[c.id]:
		w.fail("the holder %v got the token %d, want %d again", c, token, w.tokens[c.id])
	case !retry && token <= w.highestToken:
		w.fail("%v got the token %d, want more than %d", c, token, w.highestToken)
	}
	w.tokens[c.id], w.highestToken = token, max(w.highestToken, token+reserved-1)
}

// release runs release.lua and leave.lua.
func (w *walk) release(c sizedClaim, token int64) []any {
	requestNumber, fenceTTL := len(w.trace), 300_000
	fast := w.runFastPath("leave", "lock claims fence receipt counter", fmt.Sprint(c.id, ":", token), requestNumber, fenceTTL)
	reply := w.run("release", lockKeys+"receipt counter", c.id, token, 0, requestNumber, 0, fenceTTL)
	w.checkFastPath(fast, reply[0].(int64))
	return reply
}

func (w *walk) run(script, keys string, args ...any) []any {
	if reply, ok := w.key.call(script, keysNamed(keys), args...).([]any); ok {
		return reply
	}
	return []any{int64(succeeded)} // the short reply of renew.lua
}

// A fastResult is what take.lua or leave.lua has returned, and the state in which it left the keys.
type fastResult struct {
	reply string
	keys  []string
}

// runFastPath runs script on a copy of the keys. If the script declines the request, runFastPath
// checks that it has changed nothing, and returns nil.
func (w *walk) runFastPath(script, keys string, args ...any) *fastResult {
	copies := keysNamed(keys)
	for i := range copies {
		copies[i] += ".copy"
	}
	before := w.eachKey(`redis.call('DEL', copy) redis.call('COPY', key, copy) return state(key)`)
	reply := fmt.Sprint(w.key.call(script, copies, args...))
	after := w.eachKey(`return state(copy)`)
	w.trace = append(w.trace, fmt.Sprint("on a copy, ", script, " ", args, ": ", reply))
	if reply != "0" {
		w.seen[script]++
		return &fastResult{reply, after}
	}
	if !slices.Equal(after, before) {
		w.fail("got the keys\n%q, want them unchanged:\n%q", after, before)
	}
	return nil
}

// checkFastPath checks that a fast path, if it has acted, did the same as the full script.
func (w *walk) checkFastPath(fast *fastResult, wantReply int64) {
	if fast == nil {
		return
	}
	wantKeys := w.eachKey(`return state(key)`)
	if fast.reply != fmt.Sprint(wantReply) || !slices.Equal(fast.keys, wantKeys) {
		w.fail("got %s and the keys\n%q from the fast path, want %d and\n%q", fast.reply, fast.keys, wantReply, wantKeys)
	}
}

// flush empties both the server and the specification.
func (w *walk) flush() {
	w.trace = append(w.trace, "flush")
	if err := w.key.rdb.FlushAll(w.key.t.Context()).Err(); err != nil {
		w.fail("%v", err)
	}
	w.spec = spec{
		now:             w.key.now,
		expiry:          make(map[string]time.Time),
		inMinHold:       make(map[string]bool),
		forceReleased:   make(map[string]bool),
		needsQuarantine: w.quarantine,
	}
}

// advance moves the clock, and deletes expired keys, because the server does not follow that clock.
func (w *walk) advance(d time.Duration) {
	w.spec.advance(d)
	w.key.now = w.spec.now
	if d >= time.Millisecond {
		w.trace = append(w.trace, fmt.Sprint("sleep ", d))
		w.eachKey(`if redis.call('PEXPIRETIME', key) < now then redis.call('DEL', key) end`)
	}
}

// eachKey runs the body of a Lua function for each key, and returns the results.
func (w *walk) eachKey(body string) []string {
	results, err := w.key.rdb.Eval(w.key.t.Context(), `
		local now = tonumber(ARGV[1])
		local function state(key)
			local kind = redis.call('TYPE', key).ok
			return (kind == 'string' and redis.call('GET', key) or kind) .. ' until ' .. redis.call('PEXPIRETIME', key)
		end
		local function visit(key, copy) `+body+` end
		local results = {}
		for i, key in ipairs(KEYS) do results[i] = visit(key, key .. '.copy') end
		return results`, keysNamed(lockKeys+"receipt counter"), w.key.now.UnixMilli()).StringSlice()
	if err != nil {
		w.fail("%v", err)
	}
	return results
}

func (w *walk) fail(format string, args ...any) {
	w.key.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(w.trace, "\n"))
}

func keysNamed(names string) (keys []string) {
	for name := range strings.FieldsSeq(names) {
		keys = append(keys, keyOf(name))
	}
	return keys
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }
