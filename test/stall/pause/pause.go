// Package pause lets one goroutine stand still while the others go on. The command stall puts a
// call of [At] before each statement of pawl's code, in an overlay.
package pause

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"time"
)

// The command stall sets these variables for the test process. Without them nothing pauses.
const (
	SeedVariable = "PAWL_TEST_PAUSE_SEED"
	LogVariable  = "PAWL_TEST_PAUSE_LOG" // a file that gets a line for each pause
)

// Longest is the longest pause.
const Longest = 3 * time.Second

const (
	shortest = 100 * time.Millisecond
	interval = 20 * time.Millisecond // then another statement is chosen
)

// A chooser picks among the statements that have run. It gives all the same chance, because
// otherwise nearly every pause would be in some loop.
type chooser struct {
	began time.Time
	log   string

	mu     sync.Mutex
	rand   *rand.Rand      // guarded by mu
	seen   map[string]bool // guarded by mu
	places []string        // those that were seen; guarded by mu
	chosen string          // the next goroutine there pauses; guarded by mu
	until  time.Time       // when the choice ends; guarded by mu
}

// The calls in the overlay have nothing in common but this package.
var process = newChooser()

func newChooser() *chooser {
	seed, err := strconv.ParseUint(os.Getenv(SeedVariable), 10, 64)
	if err != nil {
		return nil
	}
	return &chooser{began: time.Now(), log: os.Getenv(LogVariable), rand: rand.New(rand.NewPCG(seed, 0)), seen: make(map[string]bool)}
}

// At pauses the goroutine if place is the chosen statement.
func At(place string) {
	now := time.Now()
	if process == nil || now.Year() < process.began.Year() { // a virtual clock begins in 2000
		return
	}
	if d := process.draw(place, now); d > 0 {
		process.note(place, now, d)
		time.Sleep(d)
	}
}

// draw returns how long a goroutine pauses that has come to place.
func (c *chooser) draw(place string, now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.seen[place] {
		c.seen[place], c.places = true, append(c.places, place)
	}
	if now.After(c.until) {
		c.chosen, c.until = c.places[c.rand.IntN(len(c.places))], now.Add(interval)
	}
	if place != c.chosen {
		return 0
	}
	c.chosen = ""
	u := c.rand.Float64()
	return time.Duration(float64(shortest) * math.Pow(float64(Longest/shortest), u*u)) // most are short
}

func (c *chooser) note(place string, now time.Time, d time.Duration) {
	f, err := os.OpenFile(c.log, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return // a test may have used up the descriptors, or changed its user
	}
	defer f.Close()
	fmt.Fprintf(f, "paused before %s for %.1fs at %s, %.1fs into the run\n", place, d.Seconds(), now.Format("15:04:05.000"), now.Sub(c.began).Seconds())
}
