package rueidis_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// The server pauses for less than a third of the TTL. The requests share a connection, which rueidis
// would close if one of them timed out.
func TestAPauseOfTheServerFailsNobody(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c, err := pawl.New(adapter.New(connect(t, s.Addr)), &pawl.Options{TTL: 10 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for round := range 5 {
		lease, err := c.Mutex("k").Acquire(t.Context()) // the client first sees a fast server
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.Stop()
		var all sync.WaitGroup
		for i := range 100 {
			all.Go(func() {
				time.Sleep(time.Duration(i) * 500 * time.Microsecond) // start while earlier requests are still waiting
				lease, err := c.Mutex(fmt.Sprint("free", i)).TryAcquire(t.Context())
				if err != nil {
					t.Errorf("round %d: TryAcquire of a free key: %v", round, err)
					return
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Errorf("round %d: Release: %v", round, err)
				}
			})
		}
		time.Sleep(60 * time.Millisecond)
		s.Continue()
		all.Wait()
	}
}

// With SendToReplicas, rueidis may send read-only commands to a replica that does not have the lock
// yet.
func TestListReadsNoReplica(t *testing.T) {
	s, replica := testserver.StartRedis(t, testserver.RedisOptions{}), testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClientOf(t, adapter.NewNode(connect(t, s.Addr, func(o *rueidis.ClientOption) {
		o.Standalone.ReplicaAddress = []string{replica.Addr}
		o.SendToReplicas = func(cmd rueidis.Completed) bool { return cmd.IsReadOnly() }
	})), nil)
	c.must(t, c.mutex("k"))
	var listed []driver.Holder
	for h, err := range c.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, h)
	}
	if len(listed) != 1 {
		t.Errorf("got %v, want the lock", listed)
	}
}
