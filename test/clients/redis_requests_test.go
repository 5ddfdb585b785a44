package clients

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// sameRequestsAsGo compares scripts, keys and arguments. For Go itself, it shows that two runs are equal.
func sameRequestsAsGo(s redisScene) {
	for _, options := range [][]any{{}, {"prefix", "{ü}%/"}, {"prefix", "q:", "quarantineMs", 3 * long}} {
		var got, want []string
		polltest.Until(s, "two runs without a retry", func() bool {
			var slow, slowGo bool
			got, slow = transcript(newRedisScene(s.T, s.flavour, testserver.RedisOptions{}), options)
			want, slowGo = transcript(newRedisScene(s.T, "go", testserver.RedisOptions{}), options)
			return slices.Equal(got, want) || !slow && !slowGo
		})
		if len(want) < 250 {
			s.Fatalf("got only %q from Go", want)
		}
		for i := range max(len(got), len(want)) {
			if got, want := append(got, "")[i], append(want, "")[i]; got != want {
				s.Fatalf("request %d with %v:\n got %q\nwant %q", i, options, got, want)
			}
		}
	}
}

// transcript returns what a worker sends for many kinds of keys and locks. If a step was slow, it may have retries.
func transcript(s redisScene, options []any) (lines []string, slow bool) {
	s.redis.Do("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
	w := s.start(options...)
	if slices.Contains(options, any("quarantineMs")) {
		s.endQuarantine(w)
	}
	w.hold("first", "ttl", long).leave()
	s.proxy.drain()
	step := func(do func()) {
		began := time.Now()
		do()
		slow = slow || time.Since(began) > 2*time.Second
	}

	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"{", "}", "%", "a", "ü", "🔒", " ", "\n", "%7D"}
	for i := range 130 { // more than the first hundred, which keep their tokens for a day
		var key strings.Builder
		for range random.IntN(7) {
			key.WriteString(parts[random.IntN(len(parts))])
		}
		step(func() { w.hold(fmt.Sprint(strings.TrimLeft(key.String(), " \n"), i), "ttl", long).leave() })
	}
	for i, kind := range [][]any{{}, {"slots", 3}, {"kind", "read"}, {"every", 7_900_000}, {"ttl", 9_000_000}} {
		kind = append([]any{"ttl", long}, kind...)
		step(func() { w.hold("", "handle", w.hold(fmt.Sprint("passed", i), kind...).detach()).leave() })
		step(func() { w.hold(fmt.Sprint("own", i), kind...).leave() })
	}
	if len(options) == 0 {
		lease, err := s.inGo().WriteLock("writer").Acquire(s.Context())
		must(s, err)
		text, err := lease.Detach(s.Context())
		must(s, err)
		step(func() { w.hold("", "handle", text).leave() })
	}

	for _, c := range s.proxy.drain() {
		if c.is("rights.lua", "greet.lua", "beat.lua") { // They follow a clock.
			continue
		}
		line := strings.Join(append([]string{c.name, c.sum}, c.words[2:]...), " | ")
		if strings.Contains(line, "pawl-resumed/") { // A resume lock is a plain mutex, whose key follows a random ID.
			continue
		}
		if c.is("inspect.lua") && jobKey.MatchString(line) { // Unlike pawl serve, Node knows the age of a job that it has acquired.
			continue
		}
		for _, r := range varyingParts {
			line = r.pattern.ReplaceAllString(line, r.with)
		}
		lines = append(lines, line)
	}
	return lines, slow
}

// endQuarantine lets w write the marker, and then moves the end of the quarantine into the past.
func (s redisScene) endQuarantine(w *worker) {
	b := w.ask("first", "ttl", long, "cancellable", true)
	polltest.Until(s, "the marker", func() bool { return s.exists("pawl.node:q:") })
	marker := strings.Split(s.redis.Do("GET", "pawl.node:q:").(string), " ")
	marker[1] = "1"
	s.redis.Do("SET", "pawl.node:q:", strings.Join(marker, " "))
	b.want("held")
	b.leave()
}

var jobKey = regexp.MustCompile(`(own|passed)3 `)

var varyingParts = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`[^ |]+/[0-9a-f]{32}\.(0[34])?\d+`), "ID$1"},
	{regexp.MustCompile(`pawl:wake:[0-9a-f]{32} \| [^ ]+:\d+`), "CHANNEL | LABEL"},
	{regexp.MustCompile(`[0-9a-f]{16}:[0-9a-f]{8}\b`), "MASTER"},
	{regexp.MustCompile(`\b\d{16}\b`), "TIME"},
	{regexp.MustCompile(`\b7[12]\d{5}\b`), "REST"},
	{regexp.MustCompile(`(pawl\.done:[^|]*):[^:|]+ \|`), "$1 |"},
	{regexp.MustCompile(`( \| 0)+$`), ""}, // Go leaves out optional arguments.
	// pawl serve may get an ID again, so it keeps the fence of a resumed lock for longer.
	{regexp.MustCompile(`(?s)^(.*passed.*)\| (300000|10000)$`), "$1| RETENTION"},
	{regexp.MustCompile(`(?s)^(inspect\.lua .*\|) \d+$`), "$1 LIMIT"},
}
