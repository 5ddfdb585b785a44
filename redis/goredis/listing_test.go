package goredis_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The server has many unrelated keys, a million with PAWL_SOAK=1. List must scan them in small steps,
// so that it does not delay other clients.
func TestListDoesNotStopTheServer(t *testing.T) {
	if testing.Short() {
		t.Skip("fills a server")
	}
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	keys := 200_000
	if os.Getenv("PAWL_SOAK") == "1" {
		keys *= 5
	}
	s.Do("DEBUG", "POPULATE", keys, "lack", 1)
	c := newClient(t, s.Addr)
	const locks = 20
	for i := range locks {
		c.must(t, c.mutex(fmt.Sprint("job-", i)))
	}
	s.Do("CONFIG", "RESETSTAT")
	found := 0
	for _, err := range c.List(t.Context(), "job-") {
		if err != nil {
			t.Fatal(err)
		}
		found++
	}
	if found != locks {
		t.Errorf("List: got %d holders, want %d", found, locks)
	}
	stats := s.Do("INFO", "commandstats").(string)
	var calls int
	_, scan, _ := strings.Cut(stats, "cmdstat_scan:")
	if _, err := fmt.Sscanf(scan, "calls=%d,", &calls); err != nil || strings.Contains(stats, "cmdstat_keys:") {
		t.Fatalf("commands: got %s, want SCAN and not KEYS", stats)
	}
	if calls < keys/1000 {
		t.Errorf("%d keys in %d steps, want at most 1000 keys in one", keys, calls)
	}
}
