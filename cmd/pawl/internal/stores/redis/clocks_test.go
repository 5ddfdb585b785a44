package redis

import (
	"context"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// A skew returns the offset to add to a server's clock, for each reading of that clock.
type skew func(reading int) time.Duration

// DialHook implements goredis.Hook.
func (skew) DialHook(next goredis.DialHook) goredis.DialHook { return next }

// ProcessPipelineHook implements goredis.Hook.
func (skew) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}

// ProcessHook implements goredis.Hook.
func (s skew) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	n := 0
	return func(ctx context.Context, cmd goredis.Cmder) error {
		err := next(ctx, cmd)
		if c, ok := cmd.(*goredis.TimeCmd); ok && err == nil {
			c.SetVal(c.Val().Add(s(n)))
			n++
		}
		return err
	}
}

// The doctor distinguishes a clock with a constant offset from one that jumps during the exam.
func TestClocks(t *testing.T) {
	t.Parallel()
	right := testserver.StartRedis(t, testserver.RedisOptions{})
	connect := func(name string, s skew) *server {
		rdb := goredis.NewClient(&goredis.Options{Addr: right.Addr, DisableIdentity: true})
		t.Cleanup(func() { rdb.Close() })
		rdb.AddHook(s)
		return &server{name: name, rdb: rdb, clock: read(t.Context(), rdb)}
	}
	for _, test := range []struct {
		name             string
		skew             skew
		clock, step, all doctor.Status
	}{
		{"right", func(int) time.Duration { return 0 }, doctor.Pass, doctor.Pass, doctor.Pass},
		{"an hour ahead", func(int) time.Duration { return time.Hour }, doctor.Warn, doctor.Pass, doctor.Fail},
		{"an hour behind", func(int) time.Duration { return -time.Hour }, doctor.Warn, doctor.Pass, doctor.Fail},
		{"set forward", func(n int) time.Duration { return time.Duration(n/4) * time.Hour }, doctor.Pass, doctor.Fail, doctor.Pass},
		{"set back", func(n int) time.Duration { return -time.Duration(n/4) * time.Hour }, doctor.Pass, doctor.Fail, doctor.Pass},
	} {
		e := &exam{Exam: &doctor.Exam{Options: doctor.Options{TTL: time.Hour}, URL: new(storeurl.URL), Report: new(doctor.Report)}}
		s := connect(test.name, test.skew)
		e.answers(t.Context(), s)
		e.skew([]*server{s, connect("another", func(int) time.Duration { return 0 })})
		for c, want := range map[string]doctor.Status{redisStep: test.step, quorumClocks: test.all, redisClock: test.clock} {
			found := doctor.Status("nothing")
			for _, f := range e.Report.Findings {
				if f.ID == c {
					found = f.Status
				}
			}
			if found != want && (c != redisClock || test.step == doctor.Pass) {
				t.Errorf("a clock that is %s: got %s for %s, want %s: %+v", test.name, found, c, want, e.Report.Findings)
			}
		}
	}
}
