package multiwait

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A rule acquires all locks, which are sorted, or none.
type rule func(ctx context.Context, c *pawl.Client, locks []*pawl.Lock) (pawl.MultiLease, error)

func multi(ctx context.Context, c *pawl.Client, locks []*pawl.Lock) (pawl.MultiLease, error) {
	return c.Multi(locks...).Acquire(ctx)
}

func tryMulti(ctx context.Context, c *pawl.Client, locks []*pawl.Lock) (pawl.MultiLease, error) {
	return c.Multi(locks...).TryAcquire(ctx)
}

// inOrder takes the locks one after another, and holds the earlier ones while it waits.
func inOrder(ctx context.Context, _ *pawl.Client, locks []*pawl.Lock) (pawl.MultiLease, error) {
	held := pawl.MultiLease{}
	for _, l := range locks {
		lease, err := l.Acquire(ctx)
		if err != nil {
			held.Release(context.Background())
			return nil, err
		}
		held = append(held, lease)
	}
	return held, nil
}

type result struct {
	Calls, Timeouts, Tries, Refusals, Served, ServedFirst, Requests int
	Length, Longest                                                 time.Duration
}

func (r result) rate() float64 { return float64(r.Served) / r.Length.Seconds() }

// String returns the timeouts, the longest wait, the grants a second, and the requests for each call.
func (r result) String() string {
	if r.Tries > 0 {
		return fmt.Sprintf("%d late, %.0f%% refused", r.Timeouts, 100*float64(r.Refusals)/float64(r.Tries))
	}
	late := "-"
	if r.Timeouts > 0 {
		late = fmt.Sprintf("%.1f%%", 100*float64(r.Timeouts)/float64(r.Calls))
	}
	return fmt.Sprintf("%s %dms %.4g/s %.0fr", late, r.Longest/ms, math.Round(10*r.rate())/10, float64(r.Requests)/float64(r.Calls))
}

func (tr trial) measure(t *testing.T, acquire rule) (res result) {
	for seed := range tr.seeds {
		synctest.Test(t, func(t *testing.T) { newRun(t, tr, acquire, &res).serve(seed) })
	}
	return res
}

// A run is a trial under one rule, with one seed.
type run struct {
	trial
	t       *testing.T
	acquire rule
	network *network
	pool    []*pawl.Client // the second half is for the classes that go in key order

	mu       sync.Mutex // guards the fields below
	result   *result
	end      time.Time   // no call begins after it
	holders  map[int]int // for each key, 1 for a writer, or minus the number of readers
	progress int         // 4 for each call of the first class, and 1 for any other, which ends a load that starves
}

func newRun(t *testing.T, tr trial, acquire rule, total *result) *run {
	r := &run{trial: tr, t: t, acquire: acquire, network: &network{rtt: tr.rtt}, result: total, holders: map[int]int{}}
	store := distant{memory.New(nil), r.network}
	for range 2 * tr.clients {
		c, err := pawl.New(store, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.pool = append(r.pool, c)
	}
	return r
}

// serve runs all callers to their end, and adds to the result.
func (r *run) serve(seed int) {
	start := time.Now()
	r.end = start.Add(cmp.Or(r.length, never))

	var all, burst sync.WaitGroup
	orderedCallers := 0
	for index, c := range r.classes {
		offset := orderedCallers
		if c.ordered {
			orderedCallers += c.callers
		}
		call := func(dice *rand.Rand, caller int) {
			client := r.pool[caller%r.clients]
			if c.ordered {
				client = r.pool[r.clients+(offset+caller)%r.clients]
			}
			r.call(index, client, c.pick(dice, caller), c.holdTime(dice))
		}
		diceOf := func(caller int) *rand.Rand { return rand.New(rand.NewPCG(uint64(seed), uint64(index<<20+caller))) }

		for caller := range c.callers {
			dice := diceOf(caller)
			if c.once {
				burst.Go(func() { call(dice, caller) })
				continue
			}
			all.Go(func() {
				time.Sleep(time.Duration(dice.Int64N(int64(c.hold + c.think))))
				for r.isOpen() {
					call(dice, caller)
					time.Sleep(time.Duration(dice.Int64N(int64(2*c.think + 1))))
				}
			})
		}
		if c.rate > 0 {
			all.Go(func() {
				arrivals := diceOf(1 << 19)
				for caller := 0; ; caller++ {
					time.Sleep(time.Duration(arrivals.ExpFloat64() / c.rate * float64(s)))
					if !r.isOpen() {
						return
					}
					all.Go(func() { call(diceOf(caller), caller) })
				}
			})
		}
	}

	burst.Wait()
	if r.classes[0].once && r.length == 0 {
		r.mu.Lock()
		r.end = time.Now()
		r.mu.Unlock()
	}
	all.Wait()

	r.result.Length += r.end.Sub(start)
	r.result.Requests += int(r.network.requests.Load())
	for _, c := range r.pool {
		c.Close()
	}
	time.Sleep(time.Minute) // for the requests in flight
}

func (c class) holdTime(dice *rand.Rand) time.Duration {
	hold := c.hold*9/10 + time.Duration(dice.Int64N(int64(c.hold/5)))
	if c.uneven {
		hold = time.Duration(dice.ExpFloat64() * float64(c.hold))
	}
	return hold
}

func (r *run) isOpen() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.end)
}

// call makes one call of the class with the given index.
func (r *run) call(index int, client *pawl.Client, members []member, hold time.Duration) {
	c := r.classes[index]
	ctx := context.Background()
	if !c.background && r.limit != never {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, r.limit)
		defer cancel()
	}

	acquire := r.acquire
	switch {
	case c.try:
		acquire = tryMulti
	case c.ordered:
		acquire = inOrder
	}

	began := time.Now()
	held, err := acquire(ctx, client, locksOf(client, members))
	r.count(index, time.Since(began), err == nil)
	if err != nil {
		return
	}

	r.occupy(members, 1)
	time.Sleep(hold)
	r.occupy(members, -1)
	held.Release(context.Background())
}

// locksOf returns the locks in key order.
func locksOf(client *pawl.Client, members []member) (locks []*pawl.Lock) {
	slices.SortFunc(members, func(a, b member) int { return a.key - b.key })
	for _, m := range members {
		key := fmt.Sprintf("k%03d", m.key)
		if m.read {
			locks = append(locks, client.ReadLock(key))
		} else {
			locks = append(locks, client.Mutex(key))
		}
	}
	return locks
}

// count records the outcome of a call, and ends a trial that has had its number of calls.
func (r *run) count(index int, waited time.Duration, granted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isOpen := time.Now().Before(r.end)

	switch c := r.classes[index]; {
	case c.try:
		r.result.Tries++
		countIf(&r.result.Refusals, !granted)
	case !c.background:
		r.result.Calls++
		r.result.Longest = max(r.result.Longest, waited)
		countIf(&r.result.Timeouts, !granted)
		countIf(&r.result.Served, granted && isOpen)
		countIf(&r.result.ServedFirst, granted && isOpen && index == 0)
	}

	r.progress++
	if index == 0 {
		r.progress += 3
	}
	endsByCalls := r.calls > 0 && !r.classes[0].once
	if endsByCalls && isOpen && r.progress >= 4*r.calls {
		r.end = time.Now()
	}
}

func countIf(n *int, yes bool) {
	if yes {
		*n++
	}
}

// occupy records that a call begins to hold its keys if sign is 1, and that it stops if sign is -1.
func (r *run) occupy(members []member, sign int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range members {
		conflicts := r.holders[m.key] != 0
		change := sign
		if m.read {
			conflicts = r.holders[m.key] > 0
			change = -sign
		}
		if sign > 0 && conflicts {
			r.t.Errorf("got two holders of key %d, want one", m.key)
		}
		r.holders[m.key] += change
	}
}
