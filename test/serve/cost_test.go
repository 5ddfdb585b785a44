package serve

import (
	"fmt"
	"math"
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testserver"
)

// A page costs the store the same however many look at it, and little more if the store has
// a million keys of other programs.
func TestAPageCostsABoundedNumberOfCommands(t *testing.T) {
	for _, tt := range []struct {
		name    string
		keys    int
		key     string // the prefix of their names
		viewers int
		scan    int // commands that one scan takes, at most
	}{
		{"one viewer", 0, "", 1, 22}, // SCAN, and two looks at each of the 10 locks
		{"50 viewers", 0, "", 50, 22},
		{"a million foreign keys", 1_000_000, "session", 50, 1_000_000 / 250},
		{"a million foreign locks", 1_000_000, "lock", 50, 5200},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--enable-debug-command", "local"}})
			h := newHandler(t, backend(t, r))
			for i := range 10 {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, newRequest("POST", "/v1/acquire", fmt.Sprintf(`{"key":"%d","ttl_ms":600000}`, i)))
				if w.Code != 200 {
					t.Fatalf("acquire: got %d %s", w.Code, w.Body)
				}
			}
			if tt.keys > 0 {
				r.Do("DEBUG", "POPULATE", tt.keys, tt.key)
			}
			r.Do("CONFIG", "RESETSTAT")
			began, slowest := time.Now(), time.Duration(0)
			for time.Since(began) < 3*time.Second {
				for range tt.viewers {
					asked := time.Now()
					w := httptest.NewRecorder()
					h.ServeHTTP(w, newRequest("GET", "/v1/locks", ""))
					// On a busy machine the scan may find none of the locks in time.
					if w.Code != 200 && (w.Code != 504 || tt.key != "session") {
						t.Fatalf("list: got %d %s", w.Code, w.Body)
					}
					slowest = max(slowest, time.Since(asked))
				}
				time.Sleep(200 * time.Millisecond)
			}
			got := commands(r)
			took := time.Since(began)
			t.Logf("%d commands in %v; the slowest answer took %v", got, took, slowest)
			if most := tt.scan * (1 + int(took/time.Second)); got > most {
				t.Errorf("got %d commands in %v, want at most %d: a scan each second", got, took, most)
			}
		})
	}
}

// commands returns how many commands r has got that read keys. Those within scripts don't
// count.
func commands(r *testserver.Redis) (sum int) {
	stats := fmt.Sprint(r.Do("INFO", "commandstats"))
	for _, m := range regexp.MustCompile(`cmdstat_(keys|scan|eval|evalsha):calls=(\d+)`).FindAllStringSubmatch(stats, -1) {
		n, _ := strconv.Atoi(m[2])
		if sum += n; m[1] == "keys" {
			return math.MaxInt // it blocks the server
		}
	}
	return sum
}
