package multiwait

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	judge  = flag.Bool("judge", false, "run the loads, which takes minutes")
	record = flag.Bool("record", false, "measure the baseline first, with the checkout as the reference")
)

const baselineFile = "testdata/baseline.json"

// A baseline is the wait limit of a trial, and the results of the two rules that the checkout is compared with.
type baseline struct {
	Limit            time.Duration
	Rate             float64 // if not 0, the arrivals a second of the first class
	Order, Reference result
}

func (b baseline) apply(tr trial) trial {
	tr.limit = b.Limit
	if b.Rate > 0 {
		tr.classes = slices.Clone(tr.classes)
		tr.classes[0].callers = 0
		tr.classes[0].rate = b.Rate
	}
	return tr
}

func measureBaseline(t *testing.T, tr trial) baseline {
	b := baseline{Limit: never}
	if tr.busy > 0 {
		closed := b.apply(tr).measure(t, inOrder)
		b.Rate = tr.busy * float64(closed.ServedFirst) / closed.Length.Seconds()
	}
	if tr.limit == 0 {
		longest := b.apply(tr).measure(t, inOrder).Longest
		if tr.tight {
			longest = min(longest, b.apply(tr).measure(t, multi).Longest)
		}
		tr.limit = time.Duration(tr.slack * float64(longest)).Round(ms)
	}

	b.Limit = tr.limit
	b.Order = b.apply(tr).measure(t, inOrder)
	b.Reference = b.apply(tr).measure(t, multi)
	return b
}

// recordBaselines writes the file, with a line for each trial.
func recordBaselines(t *testing.T) {
	var lines []string
	for _, tr := range trials() {
		text, err := json.Marshal(measureBaseline(t, tr))
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, fmt.Sprintf("%q:%s", tr.name, text))
	}
	if err := os.WriteFile(baselineFile, []byte("{\n"+strings.Join(lines, ",\n")+"\n}\n"), 0o666); err != nil {
		t.Fatal(err)
	}
}

func readBaselines(t *testing.T) (all map[string]baseline) {
	text, err := os.ReadFile(baselineFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	return all
}

// isLate reports whether r has timeouts where key order or the reference has none. It allows for chance: a
// second run of the same rule has a rare timeout too.
func (b baseline) isLate(r result) bool {
	return r.Timeouts > max(2, r.Calls/100) && min(b.Order.Timeouts, b.Reference.Timeouts) == 0
}

// isSlow reports whether r has less than 0.7 of the better throughput.
func (b baseline) isSlow(r result) bool {
	return r.rate() < 0.7*max(b.Order.rate(), b.Reference.rate())
}

// A score sums up the random loads under one rule.
type score struct {
	loads, late, slow int
	logRate           float64 // the sum of the logarithms of its throughput, as a multiple of key order's
}

func (c *score) add(b baseline, r result) {
	c.loads++
	countIf(&c.late, b.isLate(r))
	countIf(&c.slow, b.isSlow(r))
	c.logRate += math.Log(r.rate() / b.Order.rate())
}

func (c score) String() string {
	return fmt.Sprintf("%d late, %d slow, %.2f times the throughput of key order", c.late, c.slow, math.Exp(c.logRate/float64(c.loads)))
}

// fault returns why got misses the bar for a load of the table, or "".
func (b baseline) fault(tr trial, got result) string {
	percentLate := func(r result) int { return 100 * r.Timeouts / max(r.Calls, 1) }
	hasManyCalls := tr.length < time.Minute && got.Tries == 0

	switch {
	case tr.name == "pair-64x1" && got.Timeouts <= got.Calls*3/100: // the price of trying all keys concurrently
	case strings.HasPrefix(tr.name, "long-queue-"): // the price of leaving the earlier keys free
		if percentLate(got) > percentLate(b.Reference)+5 {
			return "it has more timeouts than the reference"
		}
	case b.isLate(got):
		return "it has timeouts where key order or the reference has none"
	case hasManyCalls && got.rate() < 0.7*b.Reference.rate():
		return "it has less than 0.7 of the reference's throughput"
	case tr.limit == never && got.Refusals > got.Tries/10:
		return "it blocks a key that nobody uses"
	}
	return ""
}

// TestMultiMeetsTheBar prints each load of the table, and each random load that is late or slow. No load of
// the table may have a [baseline.fault]. Of the random loads, two may be late, and three more may be slow than
// under the reference. Goroutines run in a random order, so results vary. Its subtests are LOAD.
func TestMultiMeetsTheBar(t *testing.T) {
	if !*judge {
		t.Skip("make bench-multi runs it")
	}
	if *record {
		recordBaselines(t)
	}
	baselines := readBaselines(t)

	var reference, checkout score
	fmt.Println("Cells are timeouts, the longest wait, grants a second, and requests for each call.")
	fmt.Println("| load | limit | key order | reference | checkout |")
	for _, tr := range trials() {
		t.Run(tr.name, func(t *testing.T) {
			b, found := baselines[tr.name]
			if !found {
				t.Fatal("got no baseline, want one: pass -record")
			}
			got := b.apply(tr).measure(t, multi)

			isRandom := tr.about != ""
			if isRandom {
				reference.add(b, b.Reference)
				checkout.add(b, got)
			} else if fault := b.fault(tr, got); fault != "" {
				t.Error(fault)
			}

			if !isRandom || b.isLate(got) || b.isSlow(got) {
				limit := b.Limit.String()
				if b.Limit == never {
					limit = "none"
				}
				fmt.Printf("| %s | %s | %v | %v | %v | %s\n", tr.name, limit, b.Order, b.Reference, got, tr.about)
			}
		})
	}

	if checkout.loads == 0 {
		return
	}
	fmt.Printf("\n%d random loads\nreference: %v\ncheckout: %v\n", checkout.loads, reference, checkout)
	if checkout.late > 2 || checkout.slow > reference.slow+3 {
		t.Error("too many random loads are late or slow")
	}
}
