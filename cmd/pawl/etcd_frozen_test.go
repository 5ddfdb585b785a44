package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The first member in the URL accepts connections, but never responds.
func TestShortCommandsWithAFrozenMemberOfEtcd(t *testing.T) {
	t.Parallel()
	// The cluster needs both of the other members. If one of them froze for longer than the election
	// timeout, the leader would change, and a command with -n would rightly fail.
	members := testserver.StartEtcd(t, testserver.EtcdOptions{Members: 3, Current: true, Args: []string{"--election-timeout", "5000"}})
	addrs := []string{members[0].Addr, members[1].Addr, members[2].Addr}
	members[0].Stop()
	for _, addr := range addrs[1:] {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		polltest.UntilNil(t, "the others have a leader", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err := client.Get(ctx, "any")
			return err
		})
	}
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/etcd-frozen",
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("GORACE", quickEnd)
			env.Setenv("PAWL_URL", "etcd://"+strings.Join(addrs, ","))
			return nil
		},
	})
}
