// Package pause pauses one goroutine while the others continue. The stall command inserts a call of
// [At] before each statement of pawl's code, in an overlay.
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

// The stall command sets these environment variables for the test process. Without them, nothing
// pauses.
const (
	SeedVariable = "PAWL_TEST_PAUSE_SEED"
	LogVariable  = "PAWL_TEST_PAUSE_LOG" // a file that gets a line for each pause
)

// Longest is the longest pause.
const Longest = 3 * time.Second

const (
	shortest = 100 * time.Millisecond
	interval = 20 * time.Millisecond // how often a new statement is chosen
)

// A chooser picks the statement at which to pause, from those that have run. Each has the same chance,
// however often it runs. Otherwise nearly every pause would be in a loop.
type chooser struct {
	began time.Time
	log   string

	mu     sync.Mutex
	rand   *rand.Rand      // guarded by mu
	seen   map[string]bool // guarded by mu
	places []string        // the statements that have run; guarded by mu
	chosen string          // the next goroutine that reaches it pauses; guarded by mu
	until  time.Time       // when to choose again; guarded by mu
}

// process is global, because the inserted calls have no other state to share.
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
	if process == nil || now.Year() < process.began.Year() { // don't pause under synctest, whose clock starts in 2000
		return
	}
	if d := process.draw(place, now); d > 0 {
		process.note(place, now, d)
		time.Sleep(d)
	}
}

// draw returns how long a goroutine that has reached place pauses, which is usually 0.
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
	return time.Duration(float64(shortest) * math.Pow(float64(Longest/shortest), u*u)) // most pauses are short
}

func (c *chooser) note(place string, now time.Time, d time.Duration) {
	f, err := os.OpenFile(c.log, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return // a test may have used up the file descriptors, or changed its user
	}
	defer f.Close()
	fmt.Fprintf(f, "paused before %s for %.1fs at %s, %.1fs into the run\n", place, d.Seconds(), now.Format("15:04:05.000"), now.Sub(c.began).Seconds())
}
