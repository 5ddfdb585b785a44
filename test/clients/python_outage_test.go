package clients

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAPythonWaiterWarnsOfAnOutageAndKeepsWaiting(t *testing.T) {
	t.Parallel()
	const code = `import sys, pawlock
lock = pawlock.Client(sys.argv[1]).mutex("k")
lock.acquire().release()
print("ready", flush=True)
input()
lock.acquire().release()`
	for name, outage := range map[string]struct{ begin, end func(*testserver.Redis) }{
		"down":   {(*testserver.Redis).Kill, (*testserver.Redis).Start},
		"frozen": {(*testserver.Redis).Stop, (*testserver.Redis).Continue},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis := testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--user ann on >sesame ~* &* +@all")})
			s := startScript(t, python(t, "python-oldest", "-c", code, "redis://ann:sesame@"+redis.Addr))
			s.await("ready")
			outage.begin(redis)
			s.proceed()
			s.await("still waiting for redis://" + redis.Addr)
			outage.end(redis)
			s.await("redis://" + redis.Addr + " grants locks again")
			s.succeeds()
			if out := s.out.String(); strings.Count(out, "still waiting") != 1 || strings.Contains(out, "sesame") {
				t.Errorf("got %s, want one warning without the password", out)
			}
		})
	}
}
