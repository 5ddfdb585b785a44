package clients

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// With a TTL of an hour, no place expires during the test, and neither would a grant to the dead process.
func TestTheWaitersOfAKilledProcessGetNoLockAndBlockNobody(t *testing.T) {
	t.Parallel()
	for _, flavour := range []string{"threads", "node"} {
		t.Run(flavour, func(t *testing.T) {
			t.Parallel()
			const hour = 3_600_000
			server := testserver.StartRedis(t, testserver.RedisOptions{})
			url, key := "redis://"+server.Addr, "k"
			pawl := func(command string, args ...string) string {
				out, _ := exec.Command("pawl", append([]string{command, "--url", url}, args...)...).Output() // or the text is missing
				return strings.TrimSpace(string(out))
			}
			pawl("acquire", "--ttl=1h", key)
			w := startWorker(t, flavour, object{"url": url})
			for range 8 {
				w.ask(key, "ttl", hour, "wait", hour)
			}
			polltest.Until(t, "all wait", func() bool {
				return strings.Contains(pawl("show", key), "waiting: 8") && len(server.Do("PUBSUB", "CHANNELS").([]any)) > 0
			})
			if err := w.cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			// Its private server goes on asking until it notices.
			polltest.Until(t, "the private server has exited", func() bool { return len(server.Do("PUBSUB", "CHANNELS").([]any)) == 0 })
			server.Do("DEL", "lock:"+key)
			if got := pawl("run", "--wait=1m", key, "--", "echo", "served"); got != "served" {
				t.Errorf("the live waiter was not served:\n%s", pawl("show", key))
			}
		})
	}
}
