package clients

import (
	"maps"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// redisLibraries are the major versions that docs/reference/node.md names, and their folders.
var redisLibraries = map[string]string{
	"ioredis": "ioredis", "ioredis-6": "ioredis-6", "node-redis-4": "redis-4", "node-redis": "redis", "node-redis-6": "redis-6",
}

// onLibrary lets the script of cmd use a Redis client in place of its URL. It can't find the pawl binary.
func onLibrary(t testing.TB, name string, cmd *exec.Cmd) *exec.Cmd {
	if strings.HasSuffix(name, "-6") { // They need Node 20.
		cmd = newest(t, cmd)
	}
	cmd.Env = append(cmd.Environ(), "REDIS_LIBRARY="+npmPackage(t, "clients-users", redisLibraries[name]))
	return withoutBinary(cmd)
}

// wantExit runs a script that takes a lock at url, and leaves all connections open.
func wantExit(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if got := output(t, withFiles(t, 256, cmd)); got != "done\n" {
		t.Errorf("got %q, want that the script finishes and exits", got)
	}
}

func TestTheSettingsOfRedisLibraries(t *testing.T) {
	t.Parallel()
	for _, name := range slices.Sorted(maps.Keys(redisLibraries)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			certs := testserver.NewCertificates(t)
			plain, secure := testserver.StartRedis(t, testserver.RedisOptions{}), testserver.StartRedis(t, testserver.RedisOptions{TLS: certs})
			cmd := onLibrary(t, name, node(t, "redis/settings.mjs"))
			cmd.Env = append(cmd.Env, "REDIS="+plain.Addr, "REDIS_TLS="+secure.Addr, "CLOSED=127.0.0.1:"+testserver.FreePort(t),
				"CA="+certs.CA, "CERT="+certs.ClientCert, "KEY="+certs.ClientKey)
			if out := output(t, withFiles(t, 256, cmd)); !regexp.MustCompile(`pass 1\d\n`).MatchString(out) {
				t.Errorf("got %s, want that all tests ran", out)
			}
			wantExit(t, onLibrary(t, name, node(t, "redis/ends.mjs", "redis://"+plain.Addr, "ends")))
		})
	}
}

func TestRedisLibrariesUnderBunAndInABundle(t *testing.T) {
	t.Parallel()
	store := startOnRedis(t)
	for _, name := range []string{"ioredis", "node-redis"} {
		t.Run(name, func(t *testing.T) {
			wantExit(t, bun(t, onLibrary(t, name, node(t, "redis/ends.mjs", store, "bun"))))
			bundle := filepath.Join(t.TempDir(), "bundle.mjs")
			output(t, node(t, npmPackage(t, "clients-users", "esbuild/bin/esbuild"), "--bundle", "--minify", "--platform=node", "--format=esm", "--outfile="+bundle, "redis/ends.mjs"))
			wantExit(t, onLibrary(t, name, node(t, bundle, store, "bundle")))
		})
	}
}

func TestARedisClientBearsACrowd(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	store := startOnRedis(t)
	for kind, tasks := range map[string]string{
		"one-key": "10000", "tries": "10000", "clients": "2000", "multis": "1500", "one-key-timed": "2000", "hot-keys-timed": "2000", "renewals": "2000",
	} {
		t.Run(kind, func(t *testing.T) {
			output(t, withFiles(t, 256, onLibrary(t, "ioredis", node(t, "crowd.mjs", store, kind, tasks))))
		})
	}
}

// Scripts run twice, run again later, and lose their replies. Each rival is also cut off once while it holds the key.
func TestRedisLibrariesAndTheProgramCompete(t *testing.T) {
	t.Parallel()
	s := newRedisScene(t, "", testserver.RedisOptions{})
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(1, 2))
	s.proxy.always(func(c *scriptCall) bool {
		mu.Lock()
		draw, delay := random.IntN(100), time.Duration(random.IntN(1500))*time.Millisecond
		mu.Unlock()
		switch {
		case draw < 10:
			return s.twice(c)
		case draw < 13:
			return s.dropReply(c)
		case draw < 23:
			time.AfterFunc(delay, func() { s.do(c.words) })
		}
		return true
	})
	rivals := []rival{programRival(t, "redis://"+s.proxy.addr)}
	for _, name := range []string{"ioredis", "node-redis"} {
		wire := testserver.StartProxy(t, s.proxy.addr)
		rivals = append(rivals, startWorker(t, name, object{"url": "redis://" + wire.Addr}).rival(name, wire))
	}
	c := &contest{resource: history.Resource{History: new(history.History)}}
	c.unfinished.Store(int64(len(rivals)))
	var playing sync.WaitGroup
	for _, r := range rivals {
		playing.Go(func() { c.play(t, r) })
	}
	playing.Wait()
	t.Logf("%d turns", c.resource.History.Holds())
	for _, v := range c.resource.History.Check() {
		t.Error(v)
	}
}

// BenchmarkStallInNode freezes Redis under 1,000 callers a second. It measures the time until locks are quick
// again, and the peak memory.
func BenchmarkStallInNode(b *testing.B) {
	for _, seconds := range []string{"8", "24", "60"} {
		b.Run(seconds+"s", func(b *testing.B) {
			redis := testserver.StartRedis(b, testserver.RedisOptions{})
			pid := regexp.MustCompile(`process_id:(\d+)`).FindStringSubmatch(redis.Do("INFO", "server").(string))[1]
			measureNode(b, func() *exec.Cmd {
				return onLibrary(b, "ioredis", node(b, "--no-warnings", "redis/stall.mjs", "redis://"+redis.Addr, pid, seconds))
			})
		})
	}
}
