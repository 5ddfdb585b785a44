package bench_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// onOwnRedis calls measure for pawl and both peers, each with a new server.
func onOwnRedis(t *testing.T, measure func(t *testing.T, name string, p *peer)) {
	for _, name := range []string{"pawl", "redislock", "redsync"} {
		t.Run(name, func(t *testing.T) {
			runtime.GC()
			p := makers[name](t, startRedis(1)(t))
			if p.backend != nil {
				lead(t, p)
			}
			measure(t, name, p)
		})
	}
}

// TestStall freezes Redis for 8 periods while callers arrive at a fixed rate: half of what pawl can serve.
func TestStall(t *testing.T) {
	table := newReport(t, "A stall").table("callers served", "library", "callers a second", "before", "after the freeze", "peak MB")
	var rate float64
	onOwnRedis(t, func(t *testing.T, name string, p *peer) {
		if capacity := steadyRate(p, 64); rate == 0 {
			rate = capacity / 2
		}
		a := &arrivals{peer: p, rate: rate}
		servers := descendants(os.Getpid())
		before := a.run(2 * *period)
		signalAll(servers, syscall.SIGSTOP)
		a.run(8 * *period)
		signalAll(servers, syscall.SIGCONT)
		after := a.run(5 * *period)
		a.callers.Wait()
		table.row(name, fmt.Sprintf("%.0f", rate), before.String(), after.String(), fmt.Sprint(a.peakBytes/1e6))
	})
}

// TestSlowRedis lets a burst with deadlines meet a server that runs a tenth of the time.
func TestSlowRedis(t *testing.T) {
	table := newReport(t, "A slow Redis").table(fmt.Sprint(*burstSize, " callers with deadlines"), "library", "locks a second", "pawl's ratio")
	rates := map[string]float64{}
	onOwnRedis(t, func(t *testing.T, name string, p *peer) {
		b := beginBurst(p, *burstSize, 2*time.Second)
		defer b.end()
		time.Sleep(2 * *period)
		slowServers(*period)
		rates[name] = b.rate(10**period, slowServers)
		table.row(name, fmt.Sprintf("%.0f", rates[name]), fmt.Sprintf("%.2f", rates["pawl"]/rates[name]))
	})
}

// arrivals are callers that don't wait for each other. Each locks a new key, with a deadline of 1 s.
type arrivals struct {
	peer      *peer
	rate      float64 // callers a second
	callers   sync.WaitGroup
	peakBytes uint64 // of heap and stacks
}

// A servedShare counts the callers of one phase.
type servedShare struct{ arrived, served atomic.Int64 }

func (s *servedShare) String() string {
	return fmt.Sprintf("%.0f %%", 100*float64(s.served.Load())/float64(s.arrived.Load()))
}

// run lets callers arrive for d. The result is complete when they have all returned.
func (a *arrivals) run(d time.Duration) *servedShare {
	s := new(servedShare)
	samples := time.Tick(250 * time.Millisecond)
	for began := time.Now(); time.Since(began) < d; time.Sleep(2 * time.Millisecond) {
		for due := int64(time.Since(began).Seconds() * a.rate); s.arrived.Load() < due; s.arrived.Add(1) {
			a.callers.Go(func() { a.call(s) })
		}
		select {
		case <-samples:
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			a.peakBytes = max(a.peakBytes, m.HeapInuse+m.StackInuse)
		default:
		}
	}
	return s
}

func (a *arrivals) call(s *servedShare) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if unlock, _, err := a.peer.lock(ctx, rand.Text()); err == nil {
		s.served.Add(1)
		_ = unlock(context.Background()) // it may meet the freeze
	}
}
