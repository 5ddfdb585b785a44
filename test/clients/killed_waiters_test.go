package clients

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// With a TTL of an hour, no place expires during the test.
func TestAKilledProcessLeavesOneOfItsTimedWaitersInTheQueue(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) string{
		"redis": startOnRedis,
		"file":  func(t *testing.T) string { return "file://" + t.TempDir() },
		"etcd":  func(t *testing.T) string { return "etcd://" + testserver.SharedEtcd(t, false).Addr },
	} {
		for _, flavour := range []string{"threads", "node"} {
			t.Run(name+"/"+flavour, func(t *testing.T) {
				t.Parallel()
				const hour = 3_600_000
				url, key := open(t), testserver.Unique()
				shows := func(text string) {
					polltest.Until(t, text, func() bool {
						out, _ := exec.Command("pawl", "show", "--url", url, key).Output() // or the text is missing
						return strings.Contains(string(out), text)
					})
				}
				w := startWorker(t, flavour, object{"url": url})
				w.hold(key, "ttl", hour)
				for range 8 {
					w.ask(key, "ttl", hour, "wait", hour)
				}
				shows("waiting: 8")
				if err := w.cmd.Process.Kill(); err != nil {
					t.Fatal(err)
				}
				shows("waiting: 1")
				shows(" is held by ")
			})
		}
	}
}
