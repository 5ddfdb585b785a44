package goredis

import (
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// fixedPools is a client whose pools report stats.
type fixedPools struct {
	*goredis.Client
	stats *goredis.PoolStats
}

func (p fixedPools) PoolStats() *goredis.PoolStats { return p.stats }

func TestCongestionDependsOnPoolUseAndBatchLatency(t *testing.T) {
	type pool = goredis.PoolStats
	const fast, distant, slow = time.Millisecond, 100 * time.Millisecond, time.Second
	inUse, dialling := pool{TotalConns: 1}, pool{PendingRequests: 1}
	idle, full := pool{TotalConns: 1, IdleConns: 1, PendingRequests: 1}, pool{TotalConns: 2, PendingRequests: 1}
	rdb := goredis.NewClient(&goredis.Options{Addr: "127.0.0.1:1", PoolSize: 2, PipelinePoolSize: 2})
	defer rdb.Close()
	for name, test := range map[string]struct {
		main, pipelines         pool
		took                    []time.Duration // earlier batches
		pause                   time.Duration   // since the last of them
		alone, batch, exhausted bool
	}{
		"room to grow":        {main: inUse, pipelines: inUse},
		"dials in progress":   {main: dialling, pipelines: dialling, alone: true, batch: true, exhausted: true},
		"the user's commands": {main: full, pipelines: idle, alone: true},
		"batches overflow":    {main: idle, pipelines: full},
		"full and distant":    {main: full, pipelines: full, took: []time.Duration{distant}, alone: true, batch: true, exhausted: true},
		"full but fast":       {main: full, pipelines: full, took: []time.Duration{fast}, alone: true, exhausted: true},
		"slow":                {main: inUse, pipelines: inUse, took: []time.Duration{slow}, alone: true, batch: true},
		"slow a while ago":    {main: inUse, pipelines: inUse, took: []time.Duration{slow}, pause: slow},
		"no longer slow":      {main: inUse, pipelines: inUse, took: []time.Duration{slow, distant}},
		"one slow batch":      {main: inUse, pipelines: inUse, took: []time.Duration{fast, slow}},
	} {
		t.Run(name, func(t *testing.T) {
			test.main.PipelineStats = rdb.PoolStats().PipelineStats // go-redis does not export its type
			*(*pool)(test.main.PipelineStats) = test.pipelines
			synctest.Test(t, func(t *testing.T) {
				c := &congestion{server: fixedPools{rdb, &test.main}}
				for _, took := range test.took {
					began := time.Now()
					time.Sleep(took)
					c.answered(began)
				}
				time.Sleep(test.pause)
				got := [...]bool{c.congested(false), c.congested(true), exhausted(c.server)}
				if want := [...]bool{test.alone, test.batch, test.exhausted}; got != want {
					t.Errorf("congested for one, for a batch, and exhausted: got %v, want %v", got, want)
				}
			})
		})
	}
}
