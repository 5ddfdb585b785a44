package clients

import (
	"encoding/json"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Each crowd has more tasks than its process may open files.
func TestPythonServesACrowd(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	store := "redis://" + testserver.SharedRedis(t).Addr
	startScript(t, python(t, "python-newest", "crowd.py", store, testserver.Unique(), "300", "one_key", "one_key_timed", "tries", "own_clients")).succeeds()
	startScript(t, python(t, "python-newest", "crowd.py", store, testserver.Unique(), "200", "beside_busy_keys", "beside_hot_keys")).succeeds()
}

// BenchmarkACrowdInPython measures the time and the memory of one process with a limit of 256 files.
// Give it -benchtime 1x.
func BenchmarkACrowdInPython(b *testing.B) {
	store := "redis://" + testserver.StartRedis(b, testserver.RedisOptions{}).Addr
	for _, c := range []struct{ tasks, kind string }{{"1000", "one_key"}, {"10000", "one_key"}, {"10000", "one_key_timed"}, {"2000", "tries"}} {
		b.Run(c.kind+"/"+c.tasks, func(b *testing.B) {
			var figures map[string]float64
			for b.Loop() {
				out := output(b, python(b, debian, "crowd.py", store, testserver.Unique(), c.tasks, c.kind))
				must(b, json.Unmarshal([]byte(out), &figures))
			}
			b.ReportMetric(0, "ns/op")
			for unit, figure := range figures {
				b.ReportMetric(figure, unit)
			}
		})
	}
}
