package doctor_test

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestEtcd(t *testing.T) {
	t.Parallel()
	noElectionAfterAFreeze := []string{"--election-timeout", "5000"}
	members := testserver.StartEtcd(t, testserver.EtcdOptions{Current: true, Members: 3, Args: noElectionAfterAFreeze})
	var addrs []string
	for _, m := range members {
		addrs = append(addrs, m.Addr)
	}
	url := "etcd://" + strings.Join(addrs, ",")
	for _, id := range []string{"ETCD-VERSION", "ETCD-HEALTH", "ETCD-ACL", "ETCD-LEASE", "ETCD-SPACE", "PROBE"} {
		soon(t, url, id, doctor.Pass, probing)
	}
	r := soon(t, url, "ETCD-MEMBERS", doctor.Pass)
	if p := r.Promises; p.Durable.Answer != doctor.Yes || p.Quorum.Answer != doctor.Yes || p.Fencing.Answer != doctor.Yes {
		t.Errorf("three members: got the promises %+v, want all", p)
	}
	verdict(t, "etcd://"+addrs[0], "ETCD-MEMBERS", doctor.Warn, "exclusive", doctor.Yes)
	soon(t, url, "ETCD-LEASE", doctor.Fail, ttl(time.Second))
	members[2].Kill()
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs[:2], Logger: zap.NewNop()})
	noError(t, err)
	defer client.Close()
	polltest.UntilNil(t, "the others have a leader", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := client.Get(ctx, "any")
		return err
	})
	verdict(t, url, "ETCD-HEALTH", doctor.Warn, "exclusive", doctor.Unsure)
	verdict(t, "etcd://"+addrs[0], "ETCD-VERSION", doctor.Unknown, "exclusive", doctor.Unsure)
}

// This etcd has slow elections, and later requires authentication. The installed version may also be
// one whose leases don't survive a leader change.
func TestEtcdThatIsNotInOrder(t *testing.T) {
	t.Parallel()
	m := testserver.StartEtcd(t, testserver.EtcdOptions{Args: []string{"--heartbeat-interval", "1000", "--election-timeout", "5000"}})[0]
	url := "etcd://" + m.Addr
	soon(t, url, "ETCD-LEASE", doctor.Warn, probing, ttl(4*time.Second))
	soon(t, url, "ETCD-MEMBERS", doctor.Warn)
	soon(t, url, "ETCD-ACL", doctor.Pass)
	if r := soon(t, url, "ETCD-SPACE", doctor.Pass); strings.HasPrefix(r.Kind, "etcd 3.4.2") { // Debian 12
		soon(t, url, "ETCD-VERSION", doctor.Fail)
	}

	for _, command := range []string{
		"user add root:x", "user grant-role root root", "user add locker:secret", "role add locker",
		"role grant-permission locker readwrite --prefix=true locks/", "user grant-role locker locker", "auth enable",
	} {
		args := append([]string{"--endpoints", m.Addr, "--command-timeout", "60s", "--dial-timeout", "60s"}, strings.Fields(command)...)
		cmd := exec.Command(testserver.EtcdProgram(t, "etcdctl", false), args...)
		cmd.Env = append(cmd.Environ(), "ETCDCTL_API=3")
		if text, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("etcdctl %s: %v\n%s", command, err, text)
		}
	}
	locker := "etcd://locker:secret@" + m.Addr
	soon(t, locker+"/locks/", "ETCD-ACL", doctor.Pass)
	r := soon(t, locker+"/others/", "ETCD-ACL", doctor.Fail)
	if do := of(r, "ETCD-ACL").Do; !strings.HasSuffix(do, "readwrite --prefix=true others/") {
		t.Errorf("keys of others: got %q to be done, want the right to them", do)
	}
}

func TestEtcdWithoutSpace(t *testing.T) {
	t.Parallel()
	m := testserver.StartEtcd(t, testserver.EtcdOptions{Args: []string{"--quota-backend-bytes", "200000"}})[0]
	url := "etcd://" + m.Addr
	soon(t, url, "ETCD-SPACE", doctor.Pass)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.Addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	polltest.Until(t, "the space is used up", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := client.Put(ctx, "big", strings.Repeat("x", 100_000))
		return errors.Is(err, rpctypes.ErrNoSpace)
	})
	if _, err := client.Delete(t.Context(), "big"); err != nil {
		t.Fatal(err)
	}
	paste := exec.Command("sh", "-c", of(soon(t, url, "ETCD-SPACE", doctor.Fail), "ETCD-SPACE").Do)
	paste.Env = append(paste.Environ(), "ETCDCTL_COMMAND_TIMEOUT=2m", "ETCDCTL_DIAL_TIMEOUT=2m")
	if out, err := paste.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", paste, err, out)
	}
	soon(t, url, "ETCD-SPACE", doctor.Pass)
}
