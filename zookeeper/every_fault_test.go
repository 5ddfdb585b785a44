package zookeeper

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestEveryFaultAtEveryRequest(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.NoRaceDetector)
	addr := SharedServer(t)
	observer := newRig(t, addr)
	faulttest.Run(t, 32, func(t *testing.T, in *faulttest.Injector) driver.Backend {
		o := &Options{Root: RootOf(t), SessionTimeout: SharedSession, TickTime: testserver.ZooKeeperTick, Dial: Dial}
		b, err := newPool([]string{addr}, o, nil, func(c client) client {
			if in == nil {
				return c
			}
			i := &injector{in: in, observer: observer.backend}
			in.OnSnapshot(i.snapshot)
			return intercepted{c, i.send}
		})
		if err != nil {
			t.Fatal(err)
		}
		b.(*pool).first.records = 1 // otherwise the record of a forced release would start a sweep in the background
		// Close the connection directly, because a scenario's leftover claims would keep the session
		// open until they expire.
		t.Cleanup(func() { go b.(*pool).first.conn.Close() })
		return b
	})
}

// An injector passes the requests of one session through the suite. It leaves out three faults
// that the protocol of ZooKeeper excludes, and TestDuplicateAndStaleRequestsLeaveNoNodes shows two of them.
//
//   - The client takes the first answer to a request that is carried out twice. Here it gets the
//     second, except for a deletion: nothing could tell that from a node that was deleted by hand.
//   - A server carries out no request of an old connection after one of the new. Here all late
//     requests and copies arrive, except for a new claim. Its node would hold nothing, but would
//     block the key until a waiter ends it after its TTL.
//   - A session never sees an older state than it has seen, on any server.
type injector struct {
	in       *faulttest.Injector
	observer *backend

	mu    sync.Mutex
	stale map[string]reply // by path; nil once the session has seen a newer state
}

func (i *injector) send(r request) (reply, error) {
	var returned atomic.Bool
	defer returned.Store(true)
	deleted := false
	q := faulttest.Request[reply]{Name: r.name(), Refusal: zk.ErrNoServer, ReadOnly: !slices.Contains([]string{"create", "delete", "multi", "set"}, r.op)}
	q.Do = func(context.Context) (reply, error) {
		if returned.Load() && r.name() == "create-claim" {
			return reply{}, zk.ErrSessionMoved
		}
		i.mu.Lock()
		i.stale = nil
		i.mu.Unlock()
		a, err := r.do()
		if deleted && errors.Is(err, zk.ErrNoNode) {
			return a, nil
		}
		deleted = r.op == "delete" && err == nil
		return a, err
	}
	if r.op == "get" || r.op == "children" || r.op == "sync" { // a leader that is cut off still responds to a sync
		q.Replica = func(ctx context.Context) (reply, error) { return i.replica(ctx, r, q.Do) }
	}
	// Only a silence waits for ctx. It stands for monitoredConn, which gives up a silent connection.
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	a, err := faulttest.Send(ctx, i.in, q)
	if errors.Is(err, faulttest.ErrBroken) || errors.Is(err, context.DeadlineExceeded) {
		err = zk.ErrConnectionClosed
	}
	if a.events != nil {
		a.events = i.watch(a.events)
	}
	return a, err
}

// watch forwards the single event of a watch, which the injector may drop or duplicate. The event for
// the end of the session is always delivered.
func (i *injector) watch(events <-chan zk.Event) <-chan zk.Event {
	stream, out := i.in.Stream(), make(chan zk.Event, 2)
	go func() {
		e := <-events
		n := 1
		if e.Type != zk.EventNotWatching {
			n = stream.Copies(e.Type.String())
		}
		for range n {
			out <- e
		}
	}()
	return out
}

func (i *injector) snapshot(key string) {
	conn, dir := i.observer.conn, i.observer.dir(key)
	names, _, _ := conn.Children(dir)
	paths := []string{dir, i.observer.recordPath(key)}
	for _, name := range names {
		paths = append(paths, dir+"/"+name)
	}
	stale := make(map[string]reply)
	for _, path := range paths {
		if raw, st, err := conn.Get(path); err == nil {
			stale[path] = reply{raw: raw, stat: st, names: names}
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stale = stale
}

func (i *injector) replica(ctx context.Context, r request, fresh func(context.Context) (reply, error)) (reply, error) {
	i.mu.Lock()
	stale := i.stale
	i.mu.Unlock()
	a, there := stale[r.path]
	switch {
	case stale == nil:
		return fresh(ctx)
	case r.op != "sync" && !there:
		return a, zk.ErrNoNode
	}
	a.names = slices.Clone(a.names)
	return a, nil
}
