package multiwait

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// A trial is a load, and how its limit is found.
type trial struct {
	load
	about string // only a random load has one
	seeds int
	calls int     // if not 0, the load ends after so many calls of its first class
	busy  float64 // if not 0, the first class arrives at this part of the rate that key order can serve
	slack float64 // the limit is this multiple of the longest wait in key order
	tight bool    // or of the longest wait of the reference without a limit, if that is shorter
}

func between(r *rand.Rand, low, high float64) float64 { return low * math.Pow(high/low, r.Float64()) }
func oneOf[T any](r *rand.Rand, all ...T) T           { return all[r.IntN(len(all))] }

// skewed picks distinct keys. The key of rank i has the weight 1/(i+1)^skew.
func skewed(ranked []int, skew float64, width func(*rand.Rand) int) picker {
	sums, sum := make([]float64, len(ranked)), 0.0
	for i := range sums {
		sum += math.Pow(float64(i+1), -skew)
		sums[i] = sum
	}
	return func(r *rand.Rand, _ int) (m []member) {
		for n := width(r); len(m) < n; {
			i, _ := slices.BinarySearch(sums, sum*r.Float64())
			if k := (member{key: ranked[i]}); !slices.Contains(m, k) {
				m = append(m, k)
			}
		}
		return m
	}
}

// randomTrial returns the random load with the given number. The rule was tuned to the table, and to the
// numbers below 160.
func randomTrial(number int) trial {
	r := rand.New(rand.NewPCG(uint64(number), 24))
	keys, callers := int(between(r, 2, 150)), int(between(r, 4, 101))
	most := min(keys, oneOf(r, 2, 2, 2, 3, 3, 4, 4, 4, 6, 10))
	least := oneOf(r, 1, 2, most)
	width := func(r *rand.Rand) int { return least + r.IntN(most-least+1) }

	ranked, skew := r.Perm(keys), 0.0
	shape := oneOf(r, "adjacent", "adjacent", "even", "even", "skewed", "skewed", "hub")
	if shape == "skewed" {
		skew = 0.5 + r.Float64()
	}
	pick, single := skewed(ranked, skew, width), skewed(ranked, skew, func(*rand.Rand) int { return 1 })
	switch shape {
	case "adjacent":
		pick = func(r *rand.Rand, _ int) []member { n := width(r); return span(r.IntN(keys-n+1), n) }
	case "hub": // all calls have one key in common
		others := skewed(ranked[1:], 0, func(r *rand.Rand) int { return width(r) - 1 })
		pick = func(r *rand.Rand, i int) []member { return append(others(r, i), member{key: ranked[0]}) }
	}

	hold := time.Duration(oneOf(r, between(r, 1, 30), between(r, 1, 30), between(r, 30, 1000)) * float64(ms))
	first := class{callers: callers, hold: hold, pick: pick, uneven: r.IntN(2) == 0}
	first.think = time.Duration(oneOf(r, 0, between(r, 0.3, 20)) * float64(hold))
	t := trial{seeds: 1, calls: max(400, 12*callers)}
	t.name = fmt.Sprint("random-", number)
	t.clients = min(callers, oneOf(r, 1, 2, 2, 4, 8, callers))
	t.rtt = oneOf(r, ms/4, ms, ms, 2*ms, 5*ms, 5*ms)
	arrival := oneOf(r, "loop", "loop", "loop", "open", "burst")
	switch arrival {
	case "open":
		t.busy = 0.5 + 0.45*r.Float64()
	case "burst":
		first.once, first.callers = true, 5*callers
	}
	t.classes = []class{first}

	beside := oneOf(r, "nobody", "nobody", "nobody", "mutexes", "a crowd", "a crowd", "key order", "readers")
	second := class{callers: int(between(r, 2, 30)), ordered: true, pick: pick, uneven: first.uneven}
	second.hold = time.Duration(between(r, 0.5, 10) * float64(hold))
	second.think = time.Duration(between(r, 0.2, 5) * float64(second.hold))
	switch beside {
	case "mutexes":
		second.pick = single
	case "a crowd": // of mutexes, among which the Multis are few
		second.pick, second.callers = single, min(100, int(between(r, 1, 6)*float64(keys)))
		second.think = time.Duration(r.Float64() * float64(second.hold))
		t.classes[0].callers = 1 + first.callers/10
	case "readers":
		second.pick, second.ordered = reading(pick), false
	}
	if beside != "nobody" {
		t.classes = append(t.classes, second)
	}

	switch t.slack = between(r, 1.5, 10); r.IntN(5) {
	case 0:
		t.limit = never
	case 1:
		t.slack, t.tight = between(r, 1.5, 3), true
	case 2:
		t.slack = 1.5
	}
	t.about = fmt.Sprintf("%d-%d of %d %s, %s of %d in %d, hold %v, think %v, trip %v, beside %s", least, most, keys, shape,
		arrival, t.classes[0].callers, t.clients, hold.Round(ms), first.think.Round(ms), t.rtt, beside)
	return t
}

// trials returns the loads of the table, and then the random ones.
func trials() (all []trial) {
	for _, l := range table {
		all = append(all, trial{load: l, seeds: 2, slack: 1.5})
	}
	for i := range 100 {
		all = append(all, randomTrial(2000+i))
	}
	return all
}
