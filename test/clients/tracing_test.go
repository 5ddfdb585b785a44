package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Both programs run each case in its own trace, and print the spans that have ended when the case returns.
// They check the parent and the key of each span, and that the last one covers the wait or the work.
const pythonTraces = `
import asyncio, contextlib, logging, sys
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
logging.getLogger("pawlock").setLevel(logging.ERROR)
client, rival = pawlock.Client(sys.argv[1], observer=Tracing()), pawlock.Client(sys.argv[1])

def run(key, work, **options):
    async def in_task():
        async with client.mutex(key, **options) as lease: work(lease)
    if sys.argv[2] == "asyncio": return asyncio.run(in_task())
    with client.mutex(key, **options) as lease: work(lease)

def case(key, work=id, lasts=0, **options):
    exporter.clear()
    with tracer.start_as_current_span("request") as request:
        with contextlib.suppress(pawlock.PawlError, ZeroDivisionError): run(key, work, **options)
        give_up = time.monotonic() + 60  # Another thread may still be reporting the loss.
        while key == "loss" and len(exporter.get_finished_spans()) < 2 and time.monotonic() < give_up: time.sleep(0.01)
        spans = exporter.get_finished_spans()
    assert all(s.parent == request.context and s.attributes["pawl.lock.key"] == key for s in spans)
    assert lasts <= (spans[-1].end_time - spans[-1].start_time) / 1e9
    assert spans[0].start_time > request.start_time - 1e9
    print(key + ":", ", ".join(f"{s.name} {s.status.status_code.name}" for s in spans))

for key in "busy", "timeout": rival.mutex(key).acquire()
case("success", lambda _: time.sleep(0.2), 0.15)
case("busy", wait=0)
case("timeout", lasts=0.15, wait=0.2)
case("exception", lambda _: 1 / 0)
case("loss", lambda lease: lease.lost.wait(), max_hold=0.1)
assert not Tracing.holds
`

const nodeTraces = `
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import Redis from "ioredis";
import { Client } from "pawlock";
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const redis = new Redis(process.argv[1], { lazyConnect: true });
const client = new Client(redis, { observer: tracing }), rival = new Client(redis);
const seconds = ([whole, nanos]) => whole + nanos / 1e9;

const run = (key, work, lasts, options) => tracer.startActiveSpan("request", async (request) => {
  exporter.reset();
  await client.mutex(key, options).run(work).catch(() => {});
  const spans = exporter.getFinishedSpans();
  assert.ok(spans.every((s) => s.parentSpanContext.spanId === request.spanContext().spanId && s.attributes["pawl.lock.key"] === key));
  assert.ok(seconds(spans.at(-1).duration) >= lasts);
  assert.ok(seconds(spans[0].startTime) > seconds(request.startTime) - 1);
  console.log(key + ":", spans.map((s) => s.name + " " + SpanStatusCode[s.status.code]).join(", "));
});

for (const key of ["busy", "timeout"]) await rival.mutex(key).acquire();
await run("success", () => sleep(200), 0.15);
await run("busy", () => {}, 0, { waitMs: 0 });
await run("timeout", () => {}, 0.15, { waitMs: 200 });
await run("exception", () => Promise.reject(new Error("failed")), 0);
await run("loss", ({ signal }) => sleep(600_000, undefined, { signal }), 0, { maxHoldMs: 100 });
`

func TestTheTracingRecipes(t *testing.T) {
	t.Parallel()
	const want = `success: lock acquire UNSET, lock hold UNSET
busy: lock acquire UNSET
timeout: lock acquire ERROR
exception: lock acquire UNSET, lock hold UNSET
loss: lock acquire UNSET, lock hold ERROR
`
	inPython := func(t *testing.T, mode string) *exec.Cmd {
		return python(t, "python-metrics", "-c", tracingExample(t, "tracing.py")+pythonTraces, startOnRedis(t), mode)
	}
	inNode := func(t *testing.T, _ string) *exec.Cmd {
		cmd := besideIORedis(t, tracingExample(t, "tracing.mjs")+nodeTraces)
		must(t, os.Symlink(npmPackage(t, "clients-users", "@opentelemetry"), filepath.Join(cmd.Dir, "node_modules/@opentelemetry")))
		cmd.Args = append(cmd.Args, startOnRedis(t))
		return cmd
	}
	for mode, command := range map[string]func(*testing.T, string) *exec.Cmd{"threads": inPython, "asyncio": inPython, "node": inNode} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			if got := output(t, command(t, mode)); got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		})
	}
}

func tracingExample(t *testing.T, name string) string {
	t.Helper()
	code, err := os.ReadFile("../../examples/tracing/" + name)
	must(t, err)
	return string(code)
}
