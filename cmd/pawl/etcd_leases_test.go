package main

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A release revokes its lease in the background, so a command must close its store before it exits.
func TestNoCommandLeavesALeaseOfEtcd(t *testing.T) {
	t.Parallel()
	addr := testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr // of its own, because the test looks at all leases
	url := "etcd://" + addr
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	shell := func(script string, want int) func(ttl int64) {
		return func(ttl int64) {
			cmd := exec.Command("sh", "-c", script+"; exit $?", "sh", fmt.Sprint(ttl, "s"))
			cmd.Dir = t.TempDir()
			if got := startCommand(t, url, cmd).wait().ExitStatus(); got != want {
				t.Fatalf("%s: got exit code %d, want %d", script, got, want)
			}
		}
	}
	ttl := int64(600) // each run has its own, which tells its leases from the others
	for name, run := range map[string]func(ttl int64){
		"run":                   shell(`pawl run k$1 --ttl $1 -- true`, exitOK),
		"run that is killed":    shell(`pawl run k$1 --ttl $1 -- sh -c 'kill $$'`, 128+int(syscall.SIGTERM)),
		"once that is to retry": shell(`pawl once k$1 --every 1h --ttl $1 --retry-on 75 -- sh -c 'exit 75'`, exitBusy),
		"release":               shell(`pawl acquire k$1 --ttl $1 --handle-file h && pawl release k$1 --handle-file h`, exitOK),
		"acquire that fails":    shell(`pawl acquire k$1 --ttl $1 1</dev/null`, exitInternal),
		"serve": func(ttl int64) {
			server, address := startServer(t, url)
			handle := posted(t, 200, "POST", address+"/v1/acquire", fmt.Sprintf(`{"key":"k%d","ttl_ms":%[1]d000,"wait_ms":60000}`, ttl))
			posted(t, 200, "POST", address+"/v1/release", handle)
			_ = server.cmd.Process.Signal(syscall.SIGTERM) // wait notices a failure
			server.wait()
		},
	} {
		polltest.UntilNil(t, name+" without a lease left", func() error {
			ttl++
			began := time.Now()
			run(ttl)
			slow := time.Since(began) > time.Second
			if slices.Contains(grantedTTLs(t, client), ttl) {
				if slow {
					return errors.New("a lease is left, but its revocation may have had no answer in time")
				}
				t.Errorf("%s has left a lease", name)
			}
			return nil
		})
	}
}

// grantedTTLs returns the TTL of each lease, in seconds.
func grantedTTLs(t *testing.T, client *clientv3.Client) (ttls []int64) {
	t.Helper()
	all, err := client.Leases(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range all.Leases {
		lease, err := client.TimeToLive(t.Context(), l.ID)
		if err != nil {
			t.Fatal(err)
		}
		ttls = append(ttls, lease.GrantedTTL)
	}
	return ttls
}
