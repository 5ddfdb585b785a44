package clients

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A manual renewal blocks no other greenlet. The lock outlasts its TTL while the steps go on, and then expires.
func TestAPythonWorkerThatHangsLosesItsLock(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"threads", "gevent", "eventlet"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			if library != "threads" {
				requireModule(t, library)
			}
			redis := testserver.StartRedis(t, testserver.RedisOptions{})
			s := startScript(t, python(t, debian, "heartbeat.py", library, "redis://"+redis.Addr, "k"))
			s.await("ready for a frozen store")
			redis.Stop()
			s.proceed()
			s.await("others run")
			redis.Continue()
			s.await("told first: True")
			s.succeeds()
		})
	}
}
