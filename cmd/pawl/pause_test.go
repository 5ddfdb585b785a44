package main

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestLsAndShowExplainAPauseOfRedis(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + server.Addr
	expectOnRedis(t, url, "run -n k -- true", 0)
	server.Pause(time.Hour - time.Second) // the time left is rounded up

	const howLong, why = "in quarantine for 5", "has lost writes"
	expectOnRedis(t, url, "ls", 0, howLong, why)
	expectOnRedis(t, url, "show k", 0, howLong, why)
	expectOnRedis(t, url, "show --json k", 0, `"paused":`)
	expectOnRedis(t, url, "ls --json", 0, `"paused":`)
	expectOnRedis(t, url+"?quarantine=off", "run -n k -- true", 0)
}
