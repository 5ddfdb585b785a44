package etcd

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// Patient makes b wait for each response and never resend a request, even if the server stalls.
func Patient(b driver.Backend) driver.Backend {
	b.(*backend).hedgeDelay, b.(*backend).cleanupTimeout = never, time.Hour
	return b
}

// Streams logs in as the user app. It returns functions that each use a new stream, and send no other request.
func Streams(t *testing.T, addr string, password func() (string, error)) map[string]func() error {
	r := &rig{t: t, ids: driver.NewIdentity("t")}
	client, err := login(&storeurl.URL{User: "app", Refresh: password}, clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	r.must(err)
	t.Cleanup(func() { client.Close() })
	r.backend = Patient(New(client, &Options{Prefix: "app/"})).(*backend)
	c := r.take(r.claim("k"))
	before, err := r.read(t.Context(), c.Key, c.ID)
	r.must(err)
	r.release(c)
	lease := parseRef(r.take(r.claim("k")).Grant.Ref).lease
	return map[string]func() error{
		"keep-alive": func() error {
			_, err := r.keepAlive(t.Context(), lease)
			return err
		},
		"watch": func() error {
			r.watcher.Store(new(clientv3.NewWatcher(client)))
			return r.watch(t.Context(), before, -1)
		},
	}
}
