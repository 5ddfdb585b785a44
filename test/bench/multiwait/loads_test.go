package multiwait

import (
	"math/rand/v2"
	"time"
)

const (
	ms    = time.Millisecond
	s     = time.Second
	never = 1000 * time.Hour
)

// A member is one lock of a call.
type member struct {
	key  int
	read bool
}

// A picker chooses the locks of a call.
type picker func(r *rand.Rand, caller int) []member

// A class is a group of callers. Each makes one request after another, unless the class has a rate.
type class struct {
	callers     int
	rate        float64 // arrivals per second
	hold, think time.Duration
	pick        picker
	once        bool // each caller makes one call
	ordered     bool // it goes in key order under every rule, in clients of its own
	try         bool // it does not wait, and its refusals are counted apart
	background  bool // it has no limit, and is not counted
	uneven      bool // its holds are exponential, and not within 10 %
}

// A load is classes of callers, which share some clients.
type load struct {
	name          string
	clients       int
	rtt           time.Duration
	length, limit time.Duration // limit 0: 1.5 times the longest wait in key order
	classes       []class
}

func span(from, n int) (m []member) {
	for i := range n {
		m = append(m, member{key: from + i})
	}
	return m
}

func fixed(from, n int) picker { return func(*rand.Rand, int) []member { return span(from, n) } }
func each(from, of int) picker {
	return func(_ *rand.Rand, i int) []member { return span(from+i%of, 1) }
}
func seats(r *rand.Rand, _ int) []member     { n := 1 + r.IntN(4); return span(r.IntN(40-n+1), n) }
func scattered(r *rand.Rand, _ int) []member { return some(1+r.IntN(4), 40)(r, 0) }
func with(hot int) picker {
	return func(_ *rand.Rand, i int) []member { return []member{{key: hot}, {key: 1 + i}} }
}
func ring(_ *rand.Rand, i int) []member { return []member{{key: i}, {key: (i + 1) % 16}} }

func some(n, of int) picker {
	return func(r *rand.Rand, _ int) (m []member) {
		for _, k := range r.Perm(of)[:n] {
			m = append(m, member{key: k})
		}
		return m
	}
}

func reading(pick picker) picker {
	return func(r *rand.Rand, i int) []member {
		m := pick(r, i)
		for j := range m {
			m[j].read = true
		}
		return m
	}
}

func transfer(r *rand.Rand, _ int) []member {
	if r.IntN(10) < 3 { // the hot account sorts in the middle
		return []member{{key: 50}, {key: (51 + r.IntN(99)) % 100}}
	}
	return some(2, 100)(r, 0)
}

var table = []load{
	{"shop", 2, ms, 4 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: seats}}},
	{"shop-8", 8, ms, 4 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: seats}}},
	{"shop-100", 100, ms, 4 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: seats}}},
	{"shop-5ms", 2, 5 * ms, 6 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: seats}}},
	{"shop-7ms", 2, 7 * ms, 8 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: seats}}},
	{"shop-10ms", 2, 10 * ms, 8 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: seats}}},
	{"shop-scattered", 2, ms, 4 * s, 3 * s, []class{{callers: 100, hold: 10 * ms, pick: scattered}}},
	{"shop-half-ordered", 2, ms, 4 * s, 3 * s, []class{{callers: 50, hold: 10 * ms, pick: seats}, {ordered: true, callers: 50, hold: 10 * ms, pick: seats}}},
	{"shop-slow", 8, ms, 500 * s, 300 * s, []class{{callers: 100, hold: s, pick: seats}}},
	{"shop-100ms", 2, ms, 3 * s, 100 * ms, []class{{rate: 300, hold: 10 * ms, pick: seats}}},

	{"pair-8x1", 8, ms, 30 * s, s, []class{{callers: 8, hold: 100 * ms, pick: fixed(0, 2)}}},
	{"pair-4x4", 4, ms, 30 * s, 0, []class{{callers: 16, hold: 100 * ms, pick: fixed(0, 2)}}},
	{"pair-fast", 2, ms, 2 * s, 0, []class{{callers: 32, hold: 2 * ms, pick: fixed(0, 2)}}},
	{"pair-half-ordered", 4, ms, 10 * s, 0, []class{{callers: 4, hold: 20 * ms, pick: fixed(0, 2)}, {ordered: true, callers: 4, hold: 20 * ms, pick: fixed(0, 2)}}},
	{"backlog-pair", 1, 10 * ms, 0, 0, []class{{once: true, callers: 400, hold: ms, pick: fixed(0, 2)}}},
	{"backlog-2of10", 1, ms, 0, 0, []class{{once: true, callers: 1000, hold: 2 * ms, pick: some(2, 10)}}},
	{"beside-mutexes", 5, ms, 200 * s, 1600 * ms, []class{
		{callers: 1, hold: ms, think: s, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 4, hold: 300 * ms, pick: each(0, 2)}}},
	{"long-queue-last", 12, ms, 40 * s, 0, []class{
		{callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 2, hold: 20 * ms, pick: each(0, 1)},
		{background: true, ordered: true, callers: 10, hold: 50 * ms, pick: each(1, 1)}}},
	{"long-queue-last-idle", 12, ms, 60 * s, 0, []class{
		{callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 1, hold: 50 * ms, think: 50 * ms, pick: each(0, 1)},
		{background: true, ordered: true, callers: 10, hold: 50 * ms, pick: each(1, 1)}}},
	{"long-queue-ordered-multis", 12, ms, 60 * s, 0, []class{
		{callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 2)},
		{ordered: true, callers: 1, hold: ms, think: 500 * ms, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 10, hold: 50 * ms, pick: each(1, 1)}}},
	{"wide-beside-mutexes", 4, ms, 4 * s, 0, []class{
		{callers: 1, hold: 10 * ms, think: 50 * ms, pick: fixed(0, 10)},
		{background: true, ordered: true, callers: 20, hold: 10 * ms, think: 5 * ms, pick: each(0, 10)}}},
	{"three-long-holds", 2, ms, 600 * s, 0, []class{
		{callers: 1, hold: s, think: 5 * s, pick: fixed(0, 3)},
		{background: true, ordered: true, callers: 6, hold: s, think: s / 2, pick: each(0, 3)}}},
	{"hot-account", 4, ms, 4 * s, 0, []class{{callers: 32, hold: 10 * ms, pick: transfer}}},
	{"hot-first", 4, ms, 2 * s, 0, []class{{callers: 32, hold: 2 * ms, pick: with(0)}}},
	{"hot-last", 4, ms, 2 * s, 0, []class{{callers: 32, hold: 2 * ms, pick: with(99)}}},
	{"philosophers", 16, ms, 3 * s, 0, []class{{callers: 16, hold: 10 * ms, think: 2 * ms, pick: ring}}},
	{"3-of-10", 4, ms, 5 * s, 0, []class{{callers: 32, hold: 10 * ms, pick: some(3, 10)}}},
	{"20-of-100", 4, ms, 4 * s, 0, []class{{callers: 8, hold: 20 * ms, pick: some(20, 100)}}},
	{"readers", 4, ms, 3 * s, 0, []class{
		{callers: 8, hold: 10 * ms, think: 20 * ms, pick: some(2, 10)},
		{callers: 32, hold: 10 * ms, think: 2 * ms, pick: reading(some(3, 10))}}},
	{"long-holds", 4, ms, 600 * s, 0, []class{{callers: 16, hold: 2 * s, think: s, pick: some(2, 10)}}},
	{"two-long-queues", 12, ms, 60 * s, 0, []class{
		{callers: 4, hold: 10 * ms, think: 200 * ms, pick: fixed(0, 3)},
		{background: true, ordered: true, callers: 12, hold: 50 * ms, pick: each(1, 2)}}},
	{"long-job-cuts-in", 4, ms, 120 * s, 0, []class{
		{callers: 2, hold: 10 * ms, think: 100 * ms, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 1, hold: 500 * ms, think: 500 * ms, pick: each(0, 1)},
		{background: true, ordered: true, callers: 2, hold: 200 * ms, pick: each(1, 1)}}},
	{"hot-last-open", 4, ms, 4 * s, s, []class{{rate: 380, hold: 2 * ms, pick: func(_ *rand.Rand, i int) []member { return []member{{key: i % 900}, {key: 999}} }}}},
	{"writer-among-readers", 4, ms, 4 * s, 0, []class{
		{callers: 1, hold: 10 * ms, think: 50 * ms, pick: fixed(0, 3)},
		{background: true, ordered: true, callers: 12, hold: 20 * ms, pick: reading(each(0, 3))}}},
	{"one-busy-key", 12, ms, 60 * s, 600 * ms, []class{ // key order needs 85 % of the limit
		{callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 10, hold: 50 * ms, pick: each(1, 1)}}},
	{"pair-64x1", 64, 2 * ms, 5 * s, 0, []class{{callers: 64, hold: 2 * ms, think: ms, pick: fixed(0, 2)}}},

	{"easy-half-ordered", 4, ms, 3 * s, never, []class{{callers: 16, hold: 5 * ms, pick: some(3, 8)}, {ordered: true, callers: 16, hold: 5 * ms, pick: some(3, 8)}}},
	{"easy-hot-last", 4, ms, 2 * s, 30 * s, []class{{callers: 32, hold: 2 * ms, pick: with(99)}}},
	{"easy-beside-mutexes", 5, ms, 200 * s, never, []class{
		{callers: 1, hold: ms, think: s, pick: fixed(0, 2)},
		{background: true, ordered: true, callers: 4, hold: 300 * ms, pick: each(0, 2)}}},
	{"easy-wide", 4, ms, 6 * s, never, []class{
		{callers: 1, hold: 10 * ms, think: 50 * ms, pick: fixed(0, 10)},
		{background: true, ordered: true, callers: 20, hold: 10 * ms, think: 5 * ms, pick: each(0, 10)}}},
	{"easy-backlog", 1, ms, 0, never, []class{{once: true, callers: 3000, hold: ms, pick: some(2, 10)}}},

	{"unused-key", 2, ms, 20 * s, 60 * s, []class{
		{background: true, ordered: true, once: true, callers: 1, hold: 28 * s, pick: fixed(1, 1)},
		{rate: 1, hold: ms, pick: fixed(0, 2)},
		{try: true, ordered: true, callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 1)}}},
	{"unused-key-3s", 2, ms, 60 * s, 3 * s, []class{
		{background: true, ordered: true, callers: 1, hold: 2 * s, think: 200 * ms, pick: fixed(1, 1)},
		{rate: 1, hold: ms, pick: fixed(0, 2)},
		{try: true, ordered: true, callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 1)}}},
	{"unused-key-no-limit", 2, ms, 20 * s, never, []class{
		{background: true, ordered: true, once: true, callers: 1, hold: 28 * s, pick: fixed(1, 1)},
		{rate: 1, hold: ms, pick: fixed(0, 2)},
		{try: true, ordered: true, callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 1)}}},
	{"unused-key-burst", 2, ms, 20 * s, never, []class{
		{background: true, ordered: true, once: true, callers: 1, hold: 28 * s, pick: fixed(1, 1)},
		{callers: 20, hold: 10 * ms, pick: fixed(0, 2)},
		{try: true, ordered: true, callers: 1, hold: ms, think: 100 * ms, pick: fixed(0, 1)}}},
	{"free-2", 1, ms, s / 2, s, []class{{callers: 1, hold: 4 * time.Microsecond, pick: fixed(0, 2)}}},
	{"free-10", 1, ms, s / 2, s, []class{{callers: 1, hold: 4 * time.Microsecond, pick: fixed(0, 10)}}},
}
