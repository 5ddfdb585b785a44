package nats_test

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

func TestALongListOnAHealthyClusterStartsNoProbe(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	writer := nats.New(dial(t, c.addr(0)), nil)
	for range 101 { // enough for a consumer
		awaitGrant(t, writer)
	}
	polltest.Until(t, "a list that no freeze delays", func() bool {
		b, began := own(t, nil, c.addr(0)), time.Now()
		for _, err := range b.List(t.Context(), "") {
			if err != nil || time.Since(began) >= time.Second {
				break
			}
			before := b.Conn.Stats().OutMsgs
			time.Sleep(2500 * time.Millisecond)
			if n := b.Conn.Stats().OutMsgs - before; n > 0 {
				t.Errorf("got %d requests while the caller handled one holder, want none", n)
			}
			return true
		}
		return false
	})
}

func TestADeniedProbeDoesNotFailAPermittedWrite(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, fmt.Sprintf(`no_auth_user: all
authorization { timeout: 60, users: [{user: all, password: p}, {user: narrow, password: p, permissions: {publish: ["$JS.API.>", %q]}}] }`, nats.Subject("k")))
	b, err := nats.Own(c.addr(0), natsgo.UserInfo("narrow", "p"), natsgo.Timeout(noHurry), natsgo.ErrorHandler(func(*natsgo.Conn, *natsgo.Subscription, error) {}))
	must(t, err)
	defer b.Conn.Close()
	defer b.CancelCheck()
	if err := try(t, b, testserver.Unique(), noHurry); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("got %v for another key, want a permission error", err)
	}
	c.peers.CutOff(c.leader) // it still serves reads, but a write stalls
	if err := try(t, b, "k", 3*time.Second); errors.Is(err, fs.ErrPermission) {
		t.Errorf("got %v, want an outage", err)
	}
}
