package compat_test

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A marker is the part of the default quarantine's marker that all releases write.
type marker struct {
	master string
	pause  int64 // in microseconds, from the first greeting
	why    string
}

func markerOf(s *testserver.Redis) marker {
	value, _ := s.Do("GET", "pawl.master:{lock:%AIKK}").(string)
	fields := strings.Fields(value)
	if len(fields) < 9 {
		return marker{}
	}
	born, _ := strconv.ParseInt(fields[1], 10, 64)
	until, _ := strconv.ParseInt(fields[3], 10, 64)
	return marker{fields[0], until - born, fields[8]}
}

// Each program rewrites the marker with its own script, and both are on one roll.
func TestTheLastReleaseSharesARollOnRedisWithToday(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--appendonly yes --appendfsync always")})
	env := []string{"PAWL_URL=redis://" + server.Addr, "PAWL_TTL=2m"}
	old, now := lastRelease(t).with(env...), today(t).with(env...)
	resignOld, resign := lead(t, "a", old, now), lead(t, "b", now, old)
	polltest.Until(t, "both leaders and both standbys are on the roll", func() bool {
		return server.Do("ZCARD", "pawl.roll:{lock:%AIKK}") == int64(4)
	})

	before := markerOf(server)
	server.Shutdown()
	server.Start()
	for _, p := range []program{old, now} {
		if code := p.answer(t, "run", "--wait=1m", "free", "true"); code != 0 {
			t.Errorf("%s, on a free key: got exit %d, want 0", p.name, code)
		}
	}
	if got := markerOf(server); got.master == before.master || got.why != "grace" || got.pause != 1_500_000 {
		t.Errorf("got %+v after %+v, want a new master that has had only its grace", got, before)
	}
	if codes := [2]int{resignOld(), resign()}; codes != [2]int{} {
		t.Errorf("the leaders: got the exit codes %v, want 0", codes)
	}
}

func TestALossOfOneReleasePausesTheOtherOnRedis(t *testing.T) {
	t.Parallel()
	old, now := lastRelease(t), today(t)
	for _, pair := range [][2]program{{old, now}, {now, old}} {
		server := testserver.StartRedis(t, testserver.RedisOptions{})
		env := []string{"PAWL_URL=redis://" + server.Addr, "PAWL_TTL=1m"}
		holder, rival := pair[0].with(env...), pair[1].with(env...)
		resign := lead(t, "k", holder)
		server.Kill()
		server.Start()

		polltest.Until(t, "the holder has reported its loss", func() bool { return markerOf(server).why == "lost" })
		status, body := request(t, "POST", rival.serve(t)+"/v1/acquire", `{"key":"k"}`)
		var refusal struct {
			PausedMS int `json:"paused_ms"`
		}
		if err := json.Unmarshal([]byte(body), &refusal); err != nil || status != 503 || refusal.PausedMS <= 1500 {
			t.Errorf("%s after a loss of %s: got %d %s, want the full pause", rival.name, holder.name, status, body)
		}
		resign()
	}
}
