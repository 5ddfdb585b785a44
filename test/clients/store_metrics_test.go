package clients

import (
	"os/exec"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// These two follow the guide's sample, and try for a lock again and again.
const pythonTrier = `
import contextlib, sys, time, prometheus_client
prometheus_client.start_http_server(int(sys.argv[1]), "127.0.0.1")
print("serving", flush=True)
while True:
    with contextlib.suppress(pawlock.PawlError):
        client.mutex("k", wait=0).acquire().release()
    time.sleep(0.1)
`

const nodeTrier = `
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
const server = createServer(async (_, response) => response.end(await promClient.register.metrics()));
await once(server.listen(Number(process.argv[2]), "127.0.0.1"), "listening");
console.log("serving");
for (;; await setTimeout(100)) await client.mutex("k", { waitMs: 0 }).run(() => {}).catch(() => {});
`

func TestThePrometheusObserversSeeOutagesAndPauses(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(t *testing.T, url string) *exec.Cmd{
		"python": func(t *testing.T, url string) *exec.Cmd {
			return python(t, "python-metrics", "-c", metricsSampleAt(t, "python", url)+pythonTrier)
		},
		"ioredis": func(t *testing.T, url string) *exec.Cmd {
			return besidePromClient(t, metricsSampleAt(t, "js", url)+nodeTrier)
		},
		"node with a URL": func(t *testing.T, url string) *exec.Cmd {
			sample := change(t, metricsSampleAt(t, "js", url), "Client(redis, {", `Client("`+url+`", { program: "`+pawl+`",`)
			return besidePromClient(t, sample+nodeTrier)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis, port := testserver.StartRedis(t, testserver.RedisOptions{}), testserver.FreePort(t)
			cmd := command(t, "redis://"+redis.Addr)
			cmd.Args = append(cmd.Args, port)
			startScript(t, cmd).await("serving")
			await := func(series string, holds func(float64) bool) (value float64) {
				t.Helper()
				polltest.Until(t, series, func() (has bool) {
					_, page := get(t, "http://127.0.0.1:"+port)
					value, has = parseSeries(page)[series+" store=redis"]
					return has && holds(value)
				})
				return value
			}

			await("pawl_store_up", func(up float64) bool { return up == 1 })
			await("pawl_store_request_seconds_count op=release", func(n float64) bool { return n > 0 })
			before := await("pawl_store_pauses_total", func(float64) bool { return true }) // a new server's

			redis.Pause(time.Hour)
			redis.Do("SAVE")
			redis.Kill()
			await("pawl_store_up", func(up float64) bool { return up == 0 })
			failed := await("pawl_store_request_seconds_count op=acquire", func(float64) bool { return true })
			await("pawl_store_request_seconds_count op=acquire", func(n float64) bool { return n > failed })

			redis.Start()
			await("pawl_store_paused_seconds_total", func(s float64) bool { return s > 3000 })
			failed = await("pawl_store_request_seconds_count op=acquire", func(float64) bool { return true })
			await("pawl_store_request_seconds_count op=acquire", func(n float64) bool { return n > failed+2 })
			if s := await("pawl_store_paused_seconds_total", func(float64) bool { return true }); s > 3700 {
				t.Errorf("got %v paused seconds, want the hour once", s)
			}
			await("pawl_store_pauses_total", func(n float64) bool { return n >= 1 && n <= before+1 })
		})
	}
}

func metricsSampleAt(t *testing.T, lang, url string) string {
	return change(t, blocks(t, "guides/metrics.md", lang, "import")[0], documented, url)
}
