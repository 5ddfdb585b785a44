package kubeconfig_test

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// BenchmarkNextLeader measures how long there is no leader after a clean stop, with one standby.
func BenchmarkNextLeader(b *testing.B) {
	k := testserver.SharedKubernetes(b)
	run := func(name string, turn func(*testing.B) time.Duration) {
		b.Run(name, func(b *testing.B) {
			var gaps []time.Duration
			for b.Loop() {
				gaps = append(gaps, turn(b))
			}
			slices.Sort(gaps)
			for unit, i := range map[string]int{"least-ms": 0, "median-ms": len(gaps) / 2, "most-ms": len(gaps) - 1} {
				b.ReportMetric(gaps[i].Seconds()*1000, unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
	run("pawl", func(b *testing.B) time.Duration { return pawlTurn(b, k.StoreURL()) })
	run("client-go-releases", func(b *testing.B) time.Duration { return schedulerTurn(b, k, (*testserver.Scheduler).Interrupt) })
	// By default client-go does not release its Lease. kube-scheduler does, so kill it to get that
	// default.
	run("client-go-default", func(b *testing.B) time.Duration { return schedulerTurn(b, k, (*testserver.Scheduler).Kill) })
}

// settle gives the standby time to start waiting. The random part puts the stop anywhere between two
// of its polls.
func settle() { time.Sleep(2*time.Second + rand.N(4*time.Second)) }

func pawlTurn(b *testing.B, url string) time.Duration {
	leader, standby := client(b, open(b, url), nil), client(b, open(b, url), nil)
	defer standby.Close()
	lease, err := leader.Election("leader").Campaign(b.Context())
	must(b, err)
	stopped := make(chan time.Time, 1)
	go func() {
		settle()
		stopped <- time.Now()
		lease.Release(b.Context())
	}()
	_, err = standby.Election("leader").Campaign(b.Context())
	must(b, err)
	return time.Since(<-stopped)
}

func schedulerTurn(b *testing.B, k *testserver.Kubernetes, stop func(*testserver.Scheduler)) time.Duration {
	ns := k.Namespace()
	leader := k.StartScheduler(ns, "leader")
	defer leader.Kill()
	polltest.Until(b, "the first scheduler leads", leader.Led)
	standby := k.StartScheduler(ns, "leader")
	defer standby.Kill()
	polltest.Until(b, "the second scheduler campaigns", standby.Campaigns)
	settle()
	stopped := time.Now()
	stop(leader)
	polltest.Until(b, "the second scheduler leads", standby.Led)
	var lease struct {
		Spec struct{ AcquireTime time.Time }
	} // the Lease's own time is more exact than the test's polling
	must(b, json.Unmarshal(k.Do("GET", leasePath(ns, "leader"), ""), &lease))
	return lease.Spec.AcquireTime.Sub(stopped)
}

// BenchmarkFreeKey locks and unlocks an uncontended key.
func BenchmarkFreeKey(b *testing.B) {
	k := testserver.SharedKubernetes(b)
	h, requests := k.Client(testserver.KubernetesAdmin), new(atomic.Int64)
	lock := client(b, over(b, &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		requests.Add(1)
		return h.Transport.RoundTrip(r)
	})}, k, k.Namespace()), nil).Mutex("k")
	pair := func() {
		lease, err := lock.Acquire(b.Context())
		must(b, err)
		must(b, lease.Release(b.Context()))
	}
	pair()
	requests.Store(0)
	for b.Loop() {
		pair()
	}
	b.ReportMetric(float64(requests.Load())/float64(b.N), "requests/op")
}
