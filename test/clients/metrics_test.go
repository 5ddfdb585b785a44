package clients

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// These two follow the guide's sample. Each waits for a line between its steps.
const pythonService = `
import contextlib, sys, prometheus_client
prometheus_client.start_http_server(int(sys.argv[1]), "127.0.0.1")
with client.mutex("invoice:1", ttl=1000) as lease:
    lease.renew()
client.mutex("invoice/2", ttl=1000).acquire()
for wait in (0, 0.01):
    with contextlib.suppress(pawlock.LockHeldError):
        client.mutex("invoice/2", wait=wait).acquire()
input("holding")
client.mutex("invoice/3", max_hold=0.01).acquire()
input()
registry = prometheus_client.CollectorRegistry()
observer = PrometheusObserver(registry=registry, classify=str.upper)
for key in ["a\x1b\u202e\ud800", *map(str, range(300)), "", "0"]:
    observer.acquiring(key)
observer.renew_failed(lease, 1, pawlock.PawlError())
print(prometheus_client.generate_latest(registry).decode())
`

const nodeService = `
import { once } from "node:events";
import { createServer } from "node:http";
const server = createServer(async (_, response) => response.end(await promClient.register.metrics()));
await once(server.listen(Number(process.argv[2]), "127.0.0.1"), "listening");
await client.mutex("invoice:1", { ttlMs: 1e6 }).run((lease) => lease.renew());
const lease = await client.mutex("invoice/2", { ttlMs: 1e6 }).acquire();
for (const waitMs of [0, 10]) await client.mutex("invoice/2", { waitMs }).acquire().catch(() => {});
console.log("holding");
await once(process.stdin, "data");
await client.mutex("invoice/3", { maxHoldMs: 10 }).acquire();
await once(process.stdin, "data");
const registry = new promClient.Registry();
const observer = prometheusObserver(promClient, { registry, classify: (key) => key.toUpperCase() });
for (const key of ["a\x1b\u202e\ud800", ...Array(300).keys(), "", 0]) observer.acquiring(String(key));
observer.renewFailed(lease, 1, new Error());
process.stdout.write(await registry.metrics(), () => process.exit());
`

func TestThePrometheusObservers(t *testing.T) {
	t.Parallel()
	for lang, command := range map[string]func(t *testing.T, sample string) *exec.Cmd{
		"python": func(t *testing.T, sample string) *exec.Cmd {
			return python(t, "python-metrics", "-c", sample+pythonService)
		},
		"js": func(t *testing.T, sample string) *exec.Cmd { return besidePromClient(t, sample+nodeService) },
	} {
		t.Run(lang, func(t *testing.T) {
			t.Parallel()
			port := testserver.FreePort(t)
			address, cmd := "127.0.0.1:"+port, command(t, metricsSample(t, lang))
			cmd.Args = append(cmd.Args, port)
			service := startScript(t, cmd)
			service.await("holding")
			_, page := get(t, "http://"+address)
			wantSeriesOfGo(t, page)
			must(t, checkSeries(page, map[string]float64{
				"pawl_acquire_total class=invoice result=acquired":       2,
				"pawl_acquire_total class=invoice result=busy":           1,
				"pawl_acquire_total class=invoice result=timeout":        1,
				"pawl_acquire_wait_seconds_count class=invoice":          3,
				"pawl_blocker_age_seconds_count class=invoice":           2,
				"pawl_waiting class=invoice":                             0,
				"pawl_held class=invoice":                                1,
				"pawl_hold_seconds_count class=invoice":                  1,
				"pawl_renew_total result=renewed":                        1,
				"pawl_renew_margin_seconds_bucket class=invoice le=300":  0,
				"pawl_renew_margin_seconds_bucket class=invoice le=1800": 1,
			}))

			prometheus := testserver.StartPrometheus(t, address, "../../metrics/alerts.yaml")
			awaitResult(t, prometheus, `sum(pawl_lost_total) == 0`)
			service.proceed()
			awaitResult(t, prometheus, `ALERTS{alertname="PawlLockLost",alertstate="firing",class="invoice",reason="max-hold"}`)
			awaitResult(t, prometheus, `pawl_held == 1`)

			service.proceed()
			service.succeeds()
			must(t, checkSeries(service.out.String(), map[string]float64{
				"pawl_waiting class=A\ufffd\ufffd\ufffd": 1,
				"pawl_waiting class=0":                   2,
				"pawl_waiting class=197":                 1, // the 199th class
				"pawl_waiting class=other":               103,
				"pawl_renew_total result=error":          1,
			}))
		})
	}
}

// A request for /hold occupies its worker, so the next request goes to another.
const gunicornService = `
import os, time, prometheus_client, prometheus_client.multiprocess
registry = prometheus_client.CollectorRegistry()
prometheus_client.multiprocess.MultiProcessCollector(registry)
def application(request, respond):
    if request["PATH_INFO"] != "/hold":
        yield from prometheus_client.make_wsgi_app(registry)(request, respond)
        return
    client.mutex(f"invoice/lost/{os.getpid()}", max_hold=0.01).acquire()
    with client.mutex(f"invoice/{os.getpid()}"):
        respond("200 OK", [("Worker", str(os.getpid()))])
        yield b"holding"
        time.sleep(3600)
`

func TestMetricsAddUpAcrossGunicornWorkers(t *testing.T) {
	t.Parallel()
	address := "127.0.0.1:" + testserver.FreePort(t)
	cmd := python(t, "python-metrics", "-m", "gunicorn", "--preload", "--workers=3", "--timeout=0", "--no-control-socket", "--bind", address, "app")
	cmd.Dir, cmd.Env = t.TempDir(), append(cmd.Env, "PROMETHEUS_MULTIPROC_DIR="+t.TempDir())
	save(t, cmd.Dir, "# app.py\n"+metricsSample(t, "python")+gunicornService)
	save(t, cmd.Dir, blocks(t, "guides/metrics.md", "python", "# gunicorn")[0])
	startScript(t, cmd).await("Listening at")
	var worker int
	for range 2 {
		resp, err := http.Get("http://" + address + "/hold")
		must(t, err)
		defer resp.Body.Close()
		worker, err = strconv.Atoi(resp.Header.Get("Worker"))
		must(t, err)
	}
	awaitHeld := func(held float64) {
		polltest.UntilNil(t, "the sum of all workers", func() error {
			_, page := get(t, "http://"+address+"/metrics")
			return checkSeries(page, map[string]float64{"pawl_held class=invoice": held, "pawl_lost_total class=invoice reason=max-hold": 2})
		})
	}
	awaitHeld(2)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	awaitHeld(1)
}

func metricsSample(t *testing.T, lang string) string {
	return metricsSampleAt(t, lang, startOnRedis(t))
}

// besidePromClient compiles TypeScript in a project that has prom-client, and returns the command that runs it.
func besidePromClient(t *testing.T, code string) *exec.Cmd {
	tsc := node(t, npmPackage(t, "clients-users", "typescript/bin/tsc"), "--strict", "--target", "es2022", "--lib", "es2022", "--module", "node16",
		"--typeRoots", npmPackage(t, "clients", "@types"), "--types", "node", "--skipLibCheck", "service.mts")
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "node_modules"), 0o700))
	for _, from := range []string{filepath.Join(tsc.Dir, "node_modules/pawlock"), npmPackage(t, "clients-users", "prom-client"), npmPackage(t, "clients-users", "ioredis")} {
		must(t, os.Symlink(from, filepath.Join(dir, "node_modules", filepath.Base(from))))
	}
	save(t, dir, "// service.mts\n"+code)
	tsc.Dir = dir
	output(t, tsc)
	return withoutBinary(node(t, filepath.Join(dir, "service.mjs")))
}

// wantSeriesOfGo compares the series of the class "invoice" with those that pawlprom writes for the CLI.
func wantSeriesOfGo(t *testing.T, page string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "go.prom")
	output(t, exec.Command(pawl, "run", "--url", "file://"+t.TempDir(), "--metrics-file", file, "invoice", "--", "true"))
	reference, err := os.ReadFile(file)
	must(t, err)
	names := func(page string) []string {
		return slices.DeleteFunc(slices.Sorted(maps.Keys(parseSeries(page))), func(name string) bool {
			return !strings.Contains(name, "class=invoice") || strings.Contains(name, "_created ")
		})
	}
	if got, want := names(page), names(string(reference)); !slices.Equal(got, want) {
		t.Errorf("got the series\n%q\nwant\n%q", got, want)
	}
}

func checkSeries(page string, want map[string]float64) error {
	series := parseSeries(page)
	for name, value := range want {
		if got, ok := series[name]; !ok || got != value {
			return fmt.Errorf("%s: got %v (present: %t), want %v", name, got, ok, value)
		}
	}
	return nil
}

// parseSeries returns the values by name and sorted labels, without the CLI's label "lock".
func parseSeries(page string) map[string]float64 {
	series, label := make(map[string]float64), regexp.MustCompile(`(\w+)="(.*?)(?:\.0)?"`)
	for _, line := range regexp.MustCompile(`(?m)^(pawl_\w+){(.*)} (\S+)$`).FindAllStringSubmatch(page, -1) {
		var labels []string
		for _, m := range label.FindAllStringSubmatch(line[2], -1) {
			if m[1] != "lock" {
				labels = append(labels, m[1]+"="+m[2])
			}
		}
		slices.Sort(labels)
		series[line[1]+" "+strings.Join(labels, " ")], _ = strconv.ParseFloat(line[3], 64)
	}
	return series
}

func awaitResult(t *testing.T, prometheus *testserver.Prometheus, query string) {
	t.Helper()
	polltest.Until(t, query, func() bool {
		var data struct{ Result []any }
		must(t, prometheus.Get("/api/v1/query", url.Values{"query": {query}}, &data))
		return len(data.Result) > 0
	})
}
