package chaos_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// patience is the extra time that a busy machine may take beyond a guaranteed bound.
const patience = time.Minute

// A report is what a round found.
type report struct {
	wrong           []string
	holds, overlaps int
	refused         int // writes
	record          *recorder
	samples         int64
}

// A plant contains the deliberate bugs that a round must detect. The zero value has none.
type plant struct {
	wrap  func(driver.Backend, goredis.UniversalClient) driver.Backend
	guard fence.Guard
	open  bool // the guard lets another writer in between its check and the write
}

// round starts new servers and clients, injects the fault while the clients compete for one key, heals
// it, and checks the history. On a second key, a client called the witness holds the lock when the
// fault strikes, and a challenger waits for it.
func round(t *testing.T, f fault, guarded bool, seed uint64, p plant) report {
	a := build(t, f, guarded, p.wrap)
	rec := a.rec
	if p.guard != nil {
		rec.guard = p.guard
	}
	out, wrong := report{record: rec}, a.wrong
	var workers, sampler sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sampling, stopSampling := context.WithCancel(t.Context())
	defer stopSampling()
	var samples atomic.Int64
	sampler.Go(func() { a.sampleKeys(sampling, f.holding(guarded).TTL, &samples, wrong) })
	var holds atomic.Int64
	for i := range 5 {
		s, r := a.stations[i%3], rand.New(rand.NewPCG(seed, uint64(i+1)))
		workers.Go(func() {
			for ctx.Err() == nil {
				if holds.Load() >= 250 { // enough history to check; only slow down, because some requests must hit the fault
					time.Sleep(300 * ms)
				}
				section(ctx, s.client, r, rec.granted, func(token uint64) { rec.write("k", token, time.Now()) }, &holds)
			}
		})
	}
	if a.child != nil {
		workers.Go(func() { a.child.serve(rec) })
	}
	if f.prepare != nil {
		f.prepare(a)
	}
	bound, end := context.WithTimeout(t.Context(), patience)
	defer end()
	var sent time.Time
	var witness *pawl.Lease
	for witness == nil { // retry, because Acquire fails after a TTL of store errors
		var err error
		sent = time.Now()
		if witness, err = a.stations[0].holder.Mutex("w").Acquire(bound); err != nil && bound.Err() != nil {
			t.Fatalf("the witness: %v", err)
		}
	}
	ended := rec.granted("w", witness.ID(), witness.Token().Number, sent, time.Now())
	until := make(chan time.Time, 1)
	context.AfterFunc(witness.Context(t.Context()), func() { until <- endOf(witness) })
	challenged := make(chan *pawl.Lease, 1)
	waiting, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	workers.Go(func() { challenge(waiting, a.stations[2].client, rec, challenged) })

	before, struck := a.count(f.met...), time.Now()
	f.strike(a, rand.New(rand.NewPCG(seed, 0)))
	at := time.Now()

	// A holder that has lost its lock must learn of that at its next renewal.
	var told bool
	polltest.UntilNil(t, "an answer to a renewal of the witness", func() error { // the client may have to reconnect
		call, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		err := witness.Renew(call)
		if told = errors.Is(err, pawl.ErrLost); told {
			return nil
		}
		return err
	})
	switch {
	case f.forgets && !told:
		wrong("witness: its lock was forgotten, and its next renewal said nothing")
	case f.outlasts && !told:
		wrong("witness: it was cut off for longer than its TTL, and holds its lock")
	case f.keeps && told:
		wrong("witness: it lost its lock, which nothing took away: %v", context.Cause(witness.Context(t.Context())))
	}
	if told {
		var end time.Time
		select {
		case end = <-until:
		case <-time.After(patience):
			t.Fatal("witness: a renewal said that it is lost, and its context goes on")
		}
		ended(end)
		if f.forgets && !guarded && end.Sub(struck) > f.holding(false).TTL-3*time.Second {
			wrong("witness: its lock was forgotten, and it was told by its own clock and not by a renewal")
		}
	} else {
		ended(endOf(witness))
		call, cancel := context.WithTimeout(t.Context(), patience)
		witness.Release(call)
		cancel()
	}
	longest := ttl + patience
	if guarded {
		longest += quarantine.MaxTTL + quarantine.Slack
	}
	select {
	case next := <-challenged:
		if next.Token().Number <= witness.Token().Number {
			wrong("witness: the next holder's token is %d after %d", next.Token().Number, witness.Token().Number)
		}
	case <-time.After(longest):
		wrong("liveness: nobody got the witness's key within %v of healing", longest)
	}
	giveUp()
	// After the fault has healed, somebody must acquire the lock again.
	for end := time.Now().Add(longest); !rec.lastAnswer("k").After(at); time.Sleep(5 * ms) {
		if time.Now().After(end) {
			wrong("liveness: nobody acquired within %v of healing", longest)
			break
		}
	}
	cancel()
	if a.child != nil {
		a.child.stop()
	}
	workers.Wait()
	rec.writeOfTheFirst("k")
	rec.slowWrites("w", p.open) // the key of the witness and the challenger
	for _, s := range a.stations {
		s.close()
	}
	a.duped.Wait()
	if f.met != nil && a.count(f.met...) == before {
		wrong("fault: no request met %q, so that it did not strike", f.met)
	}
	if f.struck != nil {
		if why := f.struck(a); why != "" {
			wrong("fault: it did not strike: %s", why)
		}
	}
	a.leftovers(wrong)
	stopSampling()
	sampler.Wait()
	if out.samples = samples.Load(); out.samples == 0 {
		wrong("no key was looked at")
	}
	if out.refused = rec.refusals(); out.refused == 0 {
		wrong("guard: it has refused no write, though some were late")
	}
	found, overlaps := rec.check(f.excludes(guarded))
	out.wrong = append(a.findings(), found...)
	out.holds, out.overlaps = rec.history.Holds(), overlaps
	return out
}

// challenge acquires the witness's key, and sends the lease on got before it releases it.
func challenge(ctx context.Context, client *pawl.Client, rec *recorder, got chan<- *pawl.Lease) {
	for ctx.Err() == nil {
		sent := time.Now()
		lease, err := client.Mutex("w").Acquire(ctx)
		if err != nil {
			time.Sleep(20 * ms)
			continue
		}
		ended := rec.granted("w", lease.ID(), lease.Token().Number, sent, time.Now())
		select {
		case got <- lease:
		default:
		}
		select { // hold long enough to overlap with a witness that still considers its lease valid
		case <-lease.Context(ctx).Done():
		case <-time.After(400 * ms):
		}
		ended(endOf(lease))
		lease.Release(context.WithoutCancel(ctx))
		return
	}
}

// section acquires the lock once, sometimes with a short timeout, writes, and releases. Sometimes it
// also writes during the release, or shortly after it.
func section(ctx context.Context, client *pawl.Client, r *rand.Rand, granted func(key, id string, token uint64, sent, answered time.Time) func(time.Time), write func(uint64), holds *atomic.Int64) {
	wait := 2 * time.Second
	if r.IntN(4) == 0 {
		wait = time.Duration(r.Int64N(int64(40 * ms)))
	}
	short, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	sent := time.Now()
	lease, err := client.Mutex("k").Acquire(short)
	if err != nil {
		time.Sleep(5 * ms)
		return
	}
	holds.Add(1)
	ended := granted("k", lease.ID(), lease.Token().Number, sent, time.Now())
	for range 1 + r.IntN(2) {
		if !lease.Valid() {
			break
		}
		write(lease.Token().Number)
		select {
		case <-lease.Context(ctx).Done():
		case <-time.After(time.Duration(r.Int64N(int64(40 * ms)))):
		}
	}
	ended(endOf(lease))
	call, stop := context.WithTimeout(context.Background(), 5*time.Second)
	defer stop()
	var straggler sync.WaitGroup
	if r.IntN(8) == 0 {
		straggler.Go(func() { write(lease.Token().Number) })
	}
	lease.Release(call)
	if r.IntN(8) == 0 { // a late write, which races with the next holder's
		time.Sleep(time.Duration(r.Int64N(int64(20 * ms))))
		write(lease.Token().Number)
	}
	straggler.Wait()
}

// sampleKeys repeatedly checks that every Redis key expires: fence keys within a day, and the others
// soon after the longest TTL. A quarantine's marker and roll may live longer, and a request's receipt may live
// for 10 s.
func (a *arena) sampleKeys(ctx context.Context, longest time.Duration, samples *atomic.Int64, wrong func(string, ...any)) {
	const script = `
local bad = {}
for _, k in ipairs(redis.call('KEYS', '*')) do
	local left = redis.call('PTTL', k)
	local most = tonumber(ARGV[1])
	if string.sub(k, 1, 11) == 'pawl.fence:' then most = 86400000 end
	if string.sub(k, 1, 10) == 'pawl.done:' then most = math.max(most, 10000) end
	if string.sub(k, 1, 10) == 'pawl.roll:' then most = 7200000 end
	local marker = string.sub(k, 1, 10) == 'pawl.node:' or string.sub(k, 1, 12) == 'pawl.master:'
	if not marker and k ~= 'snapshot' and (left == -1 or left > most) then bad[#bad+1] = k .. ' ' .. left end
end
return bad`
	for ctx.Err() == nil {
		for _, s := range a.sampled() {
			v, err := s.Try("EVAL_RO", script, 0, (longest + 2*time.Second).Milliseconds())
			if err != nil {
				continue // the server is down
			}
			samples.Add(1)
			if bad := v.([]any); len(bad) > 0 {
				wrong("keys: these don't end in time: %v", bad)
				return
			}
		}
		time.Sleep(20 * ms)
	}
}

var lastingKey = regexp.MustCompile(`^pawl\.(fence|node|master|roll|done):`)

// leftovers waits until only fence keys, markers, receipts and the roll remain. Claims that could not be
// withdrawn must expire with their TTL. A client that could not sign off stays on the roll until another greets.
func (a *arena) leftovers(wrong func(string, ...any)) {
	var left []string
	for end := time.Now().Add(ttl + patience); ; time.Sleep(20 * ms) {
		left = nil
		for _, s := range a.sampled() {
			v, err := s.Try("KEYS", "*")
			if err != nil {
				continue
			}
			for _, k := range v.([]any) {
				if k := k.(string); !lastingKey.MatchString(k) {
					left = append(left, k)
				}
			}
		}
		if len(left) == 0 {
			return
		}
		if time.Now().After(end) {
			wrong("leftovers: %v", left)
			return
		}
	}
}
