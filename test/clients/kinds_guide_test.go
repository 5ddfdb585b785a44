package clients

import (
	"os/exec"
	"strings"
	"testing"
)

// Each program nests the guide's functions as deep as their locks allow, and prints whether a further
// caller would have to wait.
const kindsInGo = `// main.go
package main

import ("context"; "errors"; "fmt"; "time"; "github.com/pawlock/pawl"; "github.com/pawlock/pawl/memory")

SAMPLES

func main() {
	ctx := context.Background()
	client, _ := pawl.New(memory.New(nil), nil)
	check := func(err error) { if err != nil { panic(err) } }
	probe := func(name string, lock *pawl.Lock) Work {
		return func(context.Context, *pawl.Lease) error {
			lease, err := lock.TryAcquire(ctx)
			if errors.Is(err, pawl.ErrHeld) { fmt.Println(name, "busy"); return nil }
			check(err)
			fmt.Println(name, "free")
			return lease.Release(ctx)
		}
	}
	under := func(sample func(context.Context, *pawl.Client, Work) error, work Work) Work {
		return func(context.Context, *pawl.Lease) error { return sample(ctx, client, work) }
	}
	check(updateInvoice(ctx, client, "42", probe("invoice", client.Mutex("invoice/42"))))
	permit := probe("permit", client.Semaphore("supplier", 3))
	check(callSupplier(ctx, client, under(callSupplier, permit)))
	check(callSupplier(ctx, client, under(callSupplier, under(callSupplier, permit))))
	check(readCatalog(ctx, client, under(readCatalog, probe("writer", client.WriteLock("catalog")))))
	check(rebuildCatalog(ctx, client, probe("reader", client.ReadLock("catalog"))))
	for _, id := range []string{"1", "2"} {
		check(transfer(ctx, client, "2", "1", func(context.Context, pawl.MultiLease) error { return probe("account", client.Mutex("account/"+id))(ctx, nil) }))
	}
	for range 2 {
		ran, err := sendReport(ctx, client, func(context.Context, *pawl.Lease) error { fmt.Println("report"); return nil })
		check(err)
		if !ran { fmt.Println("skipped") }
	}
}`

const kindsInPython = `import pawlock
SAMPLES
client = pawlock.MemoryClient()
probe = lambda name, lock: lambda _: print(name, "busy" if lock.locked() else "free")
under = lambda sample, work: lambda _: sample(client, work)
update_invoice(client, 42, probe("invoice", client.mutex("invoice/42")))
permit = probe("permit", client.semaphore("supplier", 3))
call_supplier(client, under(call_supplier, permit))
call_supplier(client, under(call_supplier, under(call_supplier, permit)))
read_catalog(client, under(read_catalog, probe("writer", client.write_lock("catalog"))))
rebuild_catalog(client, probe("reader", client.read_lock("catalog")))
for id in 1, 2:
    transfer(client, 2, 1, probe("account", client.mutex(f"account/{id}")))
for _ in range(2):
    send_report(client, lambda _: print("report")) or print("skipped")
client.close()`

const kindsInNode = `import { LockHeldError, MemoryClient } from "pawlock";
SAMPLES
const client = new MemoryClient();
const probe = (name, lock) => async () => console.log(name, await lock.locked() ? "busy" : "free");
const under = (sample, work) => () => sample(client, work);
await updateInvoice(client, 42, probe("invoice", client.mutex("invoice/42")));
const permit = probe("permit", client.semaphore("supplier", 3));
await callSupplier(client, under(callSupplier, permit));
await callSupplier(client, under(callSupplier, under(callSupplier, permit)));
await readCatalog(client, under(readCatalog, probe("writer", client.writeLock("catalog"))));
await rebuildCatalog(client, probe("reader", client.readLock("catalog")));
for (const id of [1, 2]) await transfer(client, 2, 1, probe("account", client.mutex("account/" + id)));
for (const _ of [1, 2]) await sendReport(client, () => console.log("report")) || console.log("skipped");
await client.close();`

func TestTheSamplesOfEachKindOfLock(t *testing.T) {
	t.Parallel()
	const want = "invoice busy\npermit free\npermit busy\nwriter busy\nreader busy\naccount busy\naccount busy\nreport\nskipped\n"
	for lang, tt := range map[string]struct {
		program string
		command func(*testing.T, string) *exec.Cmd
	}{
		"go":     {kindsInGo, func(t *testing.T, code string) *exec.Cmd { return exec.Command(buildGoSample(t, code), "0") }},
		"python": {kindsInPython, func(t *testing.T, code string) *exec.Cmd { return python(t, "python-oldest", "-c", code) }},
		"js":     {kindsInNode, nodeModule},
	} {
		t.Run(lang, func(t *testing.T) {
			t.Parallel()
			samples := strings.Join(blocks(t, "guides/kinds.md", lang, ""), "\n")
			if got := output(t, tt.command(t, change(t, tt.program, "SAMPLES", samples))); got != want {
				t.Errorf("got:\n%swant:\n%s", got, want)
			}
		})
	}
}
