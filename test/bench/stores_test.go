package bench_test

import (
	"context"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/zookeeper"
)

func etcdClient(t testing.TB, addrs []string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func newPawlOnEtcd(t testing.TB, addrs []string) *peer {
	return newPawlOn(t, etcd.New(etcdClient(t, addrs), &etcd.Options{Prefix: "pawl/"}))
}

func newPawlOnZooKeeper(t testing.TB, addrs []string) *peer {
	var o zookeeper.Options
	if *pawlTTL == longTTL {
		o.SessionTimeout = 2 * longTTL
	}
	b, err := zookeeper.New(addrs, &o)
	if err != nil {
		t.Fatal(err)
	}
	return newPawlOn(t, b)
}

// newEtcdMutex returns a peer for etcd's concurrency.Mutex. A session excludes only other sessions, so
// each goroutine needs its own. Sessions are reused between locks.
func newEtcdMutex(t testing.TB, addrs []string) *peer {
	client := etcdClient(t, addrs)
	idle := make(chan *concurrency.Session, contenders)
	return &peer{name: "concurrency.Mutex", lock: func(ctx context.Context, key string) (_ func(context.Context) error, _ uint64, err error) {
		var s *concurrency.Session
		select {
		case s = <-idle:
		default:
			if s, err = concurrency.NewSession(client, concurrency.WithTTL(int(ttl.Seconds()))); err != nil {
				return nil, 0, err
			}
		}
		m := concurrency.NewMutex(s, "theirs/"+key)
		if err := m.Lock(ctx); err != nil {
			idle <- s
			return nil, 0, err
		}
		return func(ctx context.Context) error {
			defer func() { idle <- s }()
			return m.Unlock(ctx)
		}, 0, nil
	}}
}

// newZooKeeperLock returns a peer for go-zookeeper's Lock, whose wait can't be cancelled.
func newZooKeeperLock(t testing.TB, addrs []string) *peer {
	conn, _, err := zk.Connect(addrs, 40*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return &peer{name: "zk.Lock", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		l := zk.NewLock(conn, "/theirs/"+key, zk.WorldACL(zk.PermAll))
		if err := l.Lock(); err != nil {
			return nil, 0, err
		}
		return func(context.Context) error { return l.Unlock() }, 0, nil
	}}
}
