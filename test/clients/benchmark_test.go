package clients

import (
	"encoding/json"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// BenchmarkAPrivateServer measures the packages with 1 ms of latency on each request to Redis. It
// reports the time from importing a package to its first lock, and the uncontended lock rate compared
// with redis-py's Lock. Each iteration starts a new process for each language. The figures are
// medians, so run it with -benchtime 9x.
func BenchmarkAPrivateServer(b *testing.B) {
	const firstInNode = `const began = performance.now();
		const { Client } = await import("pawlock");
		await new Client(process.argv[1]).mutex("k").run(() => console.log(JSON.stringify({ "node-first-ms": performance.now() - began })));`
	requireModule(b, "redis")
	wire := testserver.StartProxy(b, testserver.StartRedis(b, testserver.RedisOptions{}).Addr)
	wire.Delay(testserver.Requests, time.Millisecond)
	store := "redis://" + wire.Addr
	all := map[string][]float64{}
	for b.Loop() {
		for _, cmd := range []*exec.Cmd{python(b, debian, "benchmark.py", store, "5"), node(b, "--input-type=module", "-e", firstInNode, store)} {
			var figures map[string]float64
			if out := output(b, cmd); json.Unmarshal([]byte(out), &figures) != nil {
				b.Fatalf("got %s, want figures", out)
			}
			for unit, figure := range figures {
				all[unit] = append(all[unit], figure)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, figures := range all {
		slices.Sort(figures)
		b.ReportMetric(figures[len(figures)/2], unit)
	}
}
