package fenceetcd_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fenceetcd"
	"github.com/pawlock/pawl/fence/fencetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
)

func TestMain(m *testing.M) { os.Exit(testserver.Run(m)) }

// connectAlone returns a client of the shared server, with its own key namespace.
func connectAlone(t *testing.T) *clientv3.Client {
	t.Helper()
	store := connect(t, testserver.SharedEtcd(t, false))
	store.KV = namespace.NewKV(store.KV, testserver.Unique())
	return store
}

func connect(t *testing.T, server *testserver.Etcd) *clientv3.Client {
	t.Helper()
	store, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return store
}

func token(number uint64) pawl.Token { return pawl.Token{Key: "k", Number: number} }

// appended is a counter that gives each pushed value its own key.
var appended atomic.Int64

func push(ctx context.Context, resource, value string) error {
	fenceetcd.Queue(ctx, clientv3.OpPut(fmt.Sprintf("data/%s\x00%d", resource, appended.Add(1)), value))
	return nil
}

// values returns what was pushed, in order.
func values(t *testing.T, store *clientv3.Client, resource string) []string {
	t.Helper()
	resp, err := store.Get(context.Background(), "data/"+resource+"\x00", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, kv := range resp.Kvs {
		list = append(list, string(kv.Value))
	}
	return list
}

func TestConformance(t *testing.T) {
	for name, current := range map[string]bool{"installed": false, "current": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := testserver.SharedEtcd(t, current)
			reader := connect(t, server)
			fencetest.Run(t, fencetest.Harness{New: func(t *testing.T) fencetest.Store {
				return fencetest.Store{
					Guard:  func() fence.Guard { return fenceetcd.New(connect(t, server), nil) },
					Append: push,
					Read:   func(resource string) []string { return values(t, reader, resource) },
					Undo:   true,
				}
			}})
		})
	}
}

func TestAMarkIsAsDurableAsTheData(t *testing.T) {
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	write := func(number uint64) error {
		return fenceetcd.New(connect(t, server), nil).Do(t.Context(), "r", token(number), func(ctx context.Context) error {
			return push(ctx, "r", fmt.Sprint(number))
		})
	}
	if err := write(7); err != nil {
		t.Fatal(err)
	}
	server.Kill()
	server.Start()
	if err := write(6); !errors.Is(err, fence.ErrStale) {
		t.Errorf("6, after a crash that came after 7: got %v, want ErrStale", err)
	}
	if got := values(t, connect(t, server), "r"); !slices.Equal(got, []string{"7"}) {
		t.Errorf("the data is %q, want 7 alone", got)
	}
}

// A caller's transaction has its own conditions, and includes the checks for two resources. It commits
// only if its conditions hold and both tokens are still current when it arrives.
func TestACallersTransactionCommitsOnlyWithCurrentTokens(t *testing.T) {
	store := connectAlone(t)
	guard := fenceetcd.New(store, nil)
	begin := func(number uint64) (parts []fenceetcd.Part, err error) {
		for _, resource := range []string{"a", "b"} {
			part, err := guard.Check(t.Context(), resource, token(number))
			if err != nil {
				return nil, err
			}
			parts = append(parts, part)
		}
		return parts, nil
	}
	commit := func(parts []fenceetcd.Part, from, to string) bool {
		txn := store.Txn(t.Context()).
			If(append(append(slices.Clone(parts[0].If), parts[1].If...), clientv3.Compare(clientv3.Value("state"), "=", from))...).
			Then(append(append(slices.Clone(parts[0].Then), parts[1].Then...), clientv3.OpPut("state", to))...)
		resp, err := txn.Commit()
		if err != nil {
			t.Fatal(err)
		}
		return resp.Succeeded
	}
	must := func(number uint64) []fenceetcd.Part {
		t.Helper()
		parts, err := begin(number)
		if err != nil {
			t.Fatal(err)
		}
		return parts
	}
	if _, err := store.Put(t.Context(), "state", "open"); err != nil {
		t.Fatal(err)
	}
	if commit(must(5), "paid", "shipped") {
		t.Error("a transaction was made whose own condition was not met")
	}
	if _, err := guard.Check(t.Context(), "a", token(4)); err != nil {
		t.Errorf("4, after 5 has written nothing: %v", err)
	}
	if !commit(must(5), "open", "paid") || !commit(must(5), "paid", "packed") {
		t.Error("the holder's transactions were not made")
	}
	late := must(5)
	if err := guard.Do(t.Context(), "b", token(6), func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if commit(late, "packed", "lost") {
		t.Error("a transaction was made though 6 had been seen since its check")
	}
	if _, err := begin(5); !errors.Is(err, fence.ErrStale) {
		t.Errorf("5 after 6: got %v, want ErrStale", err)
	}
	if got, err := store.Get(t.Context(), "state"); err != nil || string(got.Kvs[0].Value) != "packed" {
		t.Errorf("the state is %v (%v), want packed", got.Kvs, err)
	}
	if _, err := guard.Check(t.Context(), "", token(5)); !errors.Is(err, pawl.ErrInvalid) {
		t.Errorf("Check of no resource: got %v, want ErrInvalid", err)
	}
}

// Another write lands while a write is being prepared. A higher token makes the prepared write stale.
// After a lower, equal or compatible shared token, the guard resends it.
func TestAnOvertakenWriteIsStaleOnlyAfterAGreaterConflictingToken(t *testing.T) {
	store := connectAlone(t)
	guard := fenceetcd.New(store, nil)
	for i, c := range []struct {
		own, other pawl.Token
		stale      bool
	}{
		{token(5), token(6), true},
		{token(5), token(4), false},
		{pawl.Token{Key: "k", Shared: true, Number: 5}, pawl.Token{Key: "k", Shared: true, Number: 6}, false},
		{token(5), token(5), false},
	} {
		resource := fmt.Sprint("overtaken", i)
		calls := 0
		err := guard.Do(t.Context(), resource, c.own, func(ctx context.Context) error {
			calls++
			if err := push(ctx, resource, "own"); err != nil {
				return err
			}
			return guard.Do(context.WithoutCancel(t.Context()), resource, c.other, func(ctx context.Context) error { return push(ctx, resource, "other") })
		})
		want := []string{"other", "own"}
		if c.stale {
			want = want[:1]
		}
		if got := values(t, store, resource); errors.Is(err, fence.ErrStale) != c.stale || !c.stale && err != nil || calls != 1 || !slices.Equal(got, want) {
			t.Errorf("%s overtaken by %s: got %v, %d calls, %q written; want stale: %v, one call, %q", c.own, c.other, err, calls, got, c.stale, want)
		}
	}
}

// A repeater commits each transaction twice, and keeps it so that a test can commit it again later.
type repeater struct {
	clientv3.KV
	copies []clientv3.Txn
}

func (r *repeater) Txn(ctx context.Context) clientv3.Txn { return &repeated{r.KV.Txn(ctx), r} }

type repeated struct {
	clientv3.Txn
	by *repeater
}

func (r *repeated) If(c ...clientv3.Cmp) clientv3.Txn  { r.Txn.If(c...); return r }
func (r *repeated) Then(o ...clientv3.Op) clientv3.Txn { r.Txn.Then(o...); return r }
func (r *repeated) Else(o ...clientv3.Op) clientv3.Txn { r.Txn.Else(o...); return r }

func (r *repeated) Commit() (*clientv3.TxnResponse, error) {
	r.by.copies = append(r.by.copies, r.Txn)
	_, _ = r.Txn.Commit() // simulates a lost response
	return r.Txn.Commit()
}

// A write that arrives twice succeeds, but a duplicate that arrives after a higher token has no
// effect.
func TestADuplicateWriteSucceedsButNeverOverwritesAGreaterToken(t *testing.T) {
	store := connect(t, testserver.SharedEtcd(t, false))
	kv, resource := &repeater{KV: store}, testserver.Unique()
	for _, number := range []uint64{5, 5, 6} {
		earlier := kv.copies
		err := fenceetcd.New(kv, nil).Do(t.Context(), resource, token(number), func(ctx context.Context) error {
			fenceetcd.Queue(ctx, clientv3.OpPut(resource, fmt.Sprint(number)))
			return nil
		})
		if err != nil {
			t.Fatalf("token %d: %v", number, err)
		}
		for _, late := range earlier {
			if _, err := late.Commit(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got, err := store.Get(t.Context(), resource); err != nil || string(got.Kvs[0].Value) != "6" {
		t.Errorf("got %v, %v, want the write of token 6", got, err)
	}
}

// A transaction that the server rejects writes neither data nor a mark, and its error is not ErrStale.
func TestATransactionThatTheServerRefuses(t *testing.T) {
	store := connectAlone(t)
	guard := fenceetcd.New(store, nil)
	err := guard.Do(t.Context(), "r", token(9), func(ctx context.Context) error {
		for range 2 {
			fenceetcd.Queue(ctx, clientv3.OpPut("twice", "x")) // etcd rejects two puts of one key in a transaction
		}
		return nil
	})
	if err == nil || errors.Is(err, fence.ErrStale) {
		t.Errorf("got %v, want the error of the server", err)
	}
	if err := guard.Do(t.Context(), "r", token(8), func(context.Context) error { return nil }); err != nil {
		t.Errorf("8, after 9 wrote nothing: %v", err)
	}
}

// The keys of docs/internals/protocol.md, and what is no mark.
func TestTheMarkIsAKey(t *testing.T) {
	store := connectAlone(t)
	guard := fenceetcd.New(store, &fenceetcd.Options{Prefix: "app/"})
	nothing := func(context.Context) error { return nil }
	for _, tok := range []pawl.Token{{Key: "a b:c", Number: 7}, {Key: "a b:c", Shared: true, Number: 9}} {
		if err := guard.Do(t.Context(), "invoice/42", tok, nothing); err != nil {
			t.Fatal(err)
		}
	}
	got, err := store.Get(t.Context(), "", clientv3.WithPrefix())
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Key) != "app/%pawl/mark/invoice/42" || string(got.Kvs[0].Value) != "7 9 a b:c" || got.Kvs[0].Lease != 0 {
		t.Errorf("got %v, %v, want app/%%pawl/mark/invoice/42 with 7 9 a b:c, on no lease", got, err)
	}
	for _, damaged := range []string{"", "7 9", "7 9 ", "x 9 k", "7 -1 k", "0 0 k"} {
		if _, err := store.Put(t.Context(), "app/%pawl/mark/r", damaged); err != nil {
			t.Fatal(err)
		}
		err := guard.Do(t.Context(), "r", token(99), func(context.Context) error {
			t.Error("the write was called")
			return nil
		})
		if err == nil || errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "%pawl/mark/r") {
			t.Errorf("%q: got %v, want an error that names the key", damaged, err)
		}
	}
}

func TestAnOperationThatWouldBeLostPanics(t *testing.T) {
	panics := func(what string, f func()) {
		defer func() {
			if recover() == nil {
				t.Errorf("%s: no panic", what)
			}
		}()
		f()
	}
	panics("outside", func() { fenceetcd.Queue(t.Context(), clientv3.OpPut("a", "b")) })
	panics("no client", func() { fenceetcd.New(nil, nil) })
	var after context.Context
	if err := fenceetcd.New(connectAlone(t), nil).Do(t.Context(), "r", token(5), func(ctx context.Context) error { after = ctx; return nil }); err != nil {
		t.Fatal(err)
	}
	panics("after", func() { fenceetcd.Queue(after, clientv3.OpPut("a", "b")) })
}

// If the server does not respond, Do returns when its context is done, and the error is not ErrStale.
func TestAServerThatDoesNotAnswer(t *testing.T) {
	proxy := testserver.StartProxy(t, testserver.SharedEtcd(t, false).Addr)
	proxy.Blackhole()
	guard := fenceetcd.New(connect(t, &testserver.Etcd{Addr: proxy.Addr}), nil)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	err := guard.Do(ctx, "r", token(5), func(context.Context) error { return nil })
	if err == nil || errors.Is(err, fence.ErrStale) {
		t.Errorf("got %v, want the error of the context", err)
	}
}

// update does what docs/guides/fencing-other.md describes.
func update(ctx context.Context, locks *pawl.Client, client *clientv3.Client) error {
	guard := fenceetcd.New(client, nil)

	err := locks.Mutex("invoice/42").Do(ctx, func(ctx context.Context, lease *pawl.Lease) error {
		return fence.Do(ctx, guard, "invoice/42", func(ctx context.Context) error {
			fenceetcd.Queue(ctx, clientv3.OpPut("invoice/42", "paid"))
			return nil
		})
	})
	return err
}

func TestTheCodeInTheDocument(t *testing.T) {
	store := connectAlone(t)
	locks, err := pawl.New(memory.New(nil), &pawl.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	if err := update(t.Context(), locks, store); err != nil {
		t.Fatal(err)
	}
	later := pawl.Token{Key: "invoice/42", Number: 1 << 52}
	if err := fenceetcd.New(store, nil).Do(t.Context(), "invoice/42", later, func(ctx context.Context) error {
		fenceetcd.Queue(ctx, clientv3.OpPut("invoice/42", "cancelled"))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := update(t.Context(), locks, store); !errors.Is(err, fence.ErrStale) {
		t.Errorf("after a later token: got %v, want ErrStale", err)
	}
	if got, err := store.Get(t.Context(), "invoice/42"); err != nil || string(got.Kvs[0].Value) != "cancelled" {
		t.Errorf("the invoice is %v (%v), want cancelled", got.Kvs, err)
	}
}

func ExampleGuard_Check() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"etcd-1:2379", "etcd-2:2379", "etcd-3:2379"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	guard := fenceetcd.New(client, nil)
	update := func(ctx context.Context, token pawl.Token) error {
		part, err := guard.Check(ctx, "invoice/42", token)
		if err != nil {
			return err // a *fence.StaleError if the lock was lost
		}
		resp, err := client.Txn(ctx).
			If(append(part.If, clientv3.Compare(clientv3.Value("invoice/42"), "=", "open"))...).
			Then(append(part.Then, clientv3.OpPut("invoice/42", "paid"))...).
			Commit()
		if err == nil && !resp.Succeeded {
			err = errors.New("invoice 42 is not open, or somebody else has written: look again")
		}
		return err
	}
	_ = update
}
