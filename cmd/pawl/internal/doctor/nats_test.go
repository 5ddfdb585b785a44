package doctor_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestNATS(t *testing.T) {
	t.Parallel()
	url := "nats://" + testserver.StartNATS(t, 1)[0].Addr
	for _, r := range []*doctor.Report{examine(t, url), examine(t, url, probing), examine(t, url)} { // before and after the first lock
		expect(t, r, "NATS-REPLICAS", doctor.Pass)
		expect(t, r, "NATS-RIGHTS", doctor.Pass)
		expect(t, r, "NATS-FLUSH", doctor.Unknown)
		if p := r.Promises; p.Durable.Answer != doctor.Unsure || p.Fencing.Answer != doctor.Yes || p.Fair.Answer != doctor.Yes || p.Quorum.Answer != doctor.No {
			t.Errorf("promises: got %+v, want tokens and order, and nothing certain about a crash", p)
		}
	}
}

func TestASingleNATSServerWithAClusterName(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "nats.conf")
	noError(t, os.WriteFile(config, []byte("cluster { name: n0 }"), 0o600))
	url := "nats://" + testserver.StartOlderNATS(t, "-c", config).Addr
	for _, r := range []*doctor.Report{examine(t, url), examine(t, url, probing), examine(t, url)} { // before and after the first lock
		if f := of(r, "NATS-REPLICAS"); !strings.Contains(f.What, "single server") || r.Promises.Quorum.Answer != doctor.No {
			t.Errorf("got %+v and %+v, want a single server", f, r.Promises.Quorum)
		}
	}

	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	noError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	noError(t, err)
	bucket, err := js.Stream(t.Context(), "KV_pawl")
	noError(t, err)
	damaged := bucket.CachedInfo().Config
	damaged.Replicas = 3
	_, err = js.UpdateStream(t.Context(), damaged)
	noError(t, err)
	r := examine(t, url)
	expect(t, r, "NATS-REPLICAS", doctor.Fail)
	if f := of(r, "NATS-REPLICAS"); !strings.Contains(f.What, "won't load it") {
		t.Errorf("got %q, want the damage", f.What)
	}
}

func TestNATSClusters(t *testing.T) {
	t.Parallel()
	servers := testserver.StartNATS(t, 3)
	url := "nats://" + servers[0].Addr
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	noError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	noError(t, err)
	polltest.UntilNil(t, "the cluster has formed", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "other", Replicas: 3})
		return err
	})
	soon(t, url+"?replicas=1", "NATS-REPLICAS", doctor.Warn)
	if f := of(soon(t, url, "NATS-REPLICAS", doctor.Pass), "NATS-REPLICAS"); !strings.Contains(f.What, "no bucket yet") {
		t.Errorf("got %q, want no claim about a bucket that does not exist", f.What)
	}
	soon(t, url, "PROBE", doctor.Pass, probing) // creates the bucket
	awaitReplicas(t, js)
	r := soon(t, url, "NATS-REPLICAS", doctor.Pass)
	if exclusion(r, doctor.Failover) != doctor.Yes || r.Promises.Quorum.Answer != doctor.Yes {
		t.Errorf("three servers with the bucket: got %+v, want exclusion after a failover, and a quorum", r.Guarantees)
	}
	soon(t, url+"?replicas=1", "NATS-REPLICAS", doctor.Pass) // the bucket has three replicas, whatever the URL requests
	soon(t, url+","+servers[1].Addr+","+servers[2].Addr, "NATS-REPLICAS", doctor.Pass)
	expectProbe(t, probeUntilCompared(t, "nats://"+byName(servers[0].Addr), resolving(servers[0].Addr, servers[1].Addr, servers[2].Addr)), doctor.Pass)
	servers[2].Kill()
	awaitReplicas(t, js, "n2")
	if f := of(soon(t, url, "NATS-REPLICAS", doctor.Warn), "NATS-REPLICAS"); !strings.HasSuffix(f.What, "with 1 down or lagging") {
		t.Errorf("got %+v, want one server that is behind", f)
	}
}

// awaitReplicas waits until the bucket has a leader, and only the dead servers are behind it.
func awaitReplicas(t *testing.T, js jetstream.JetStream, dead ...string) {
	t.Helper()
	polltest.UntilNil(t, "the replicas have caught up", func() error {
		if _, err := js.AccountInfo(t.Context()); err != nil { // the cluster has a leader of its own
			return err
		}
		bucket, err := js.Stream(t.Context(), "KV_pawl")
		if err != nil {
			return err
		}
		cluster := bucket.CachedInfo().Cluster
		var behind []string
		for _, r := range cluster.Replicas {
			if r.Offline || !r.Current {
				behind = append(behind, r.Name)
			}
		}
		if cluster.Leader == "" || !slices.Equal(behind, dead) {
			return fmt.Errorf("the leader is %q, and %q are behind", cluster.Leader, behind)
		}
		return nil
	})
}

func TestNATSWithoutJetStream(t *testing.T) {
	t.Parallel()
	target, err := open.Parse("nats://" + testserver.StartNATS(t, 1, "-js=false")[0].Addr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := open.Examine(t.Context(), target, doctor.Options{}); err == nil || !strings.Contains(err.Error(), "-js") {
		t.Errorf("got %v, want an error that names -js", err)
	}
}

func TestNATSRights(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "nats.conf")
	err := os.WriteFile(config, []byte(`accounts {
	small { jetstream {max_bytes_required: true, max_file: 1KB}, users: [{user: small, password: p}] }
	none { jetstream {max_file: 0}, users: [{user: none, password: p}] }
	large { jetstream {max_bytes_required: true}, users: [
		{user: write, password: p, permissions: {publish: {deny: "$KV.>"}}}
		{user: create, password: p, permissions: {publish: {deny: "$JS.API.STREAM.CREATE.>"}}}
		{user: wake, password: p, permissions: {subscribe: "_INBOX.>"}}
	]}}`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	addr := testserver.StartNATS(t, 1, "-c", config)[0].Addr
	expect(t, examine(t, "nats://small:p@"+addr), "NATS-RIGHTS", doctor.Fail)
	expect(t, examine(t, "nats://none:p@"+addr), "NATS-RIGHTS", doctor.Fail)
	expect(t, examine(t, "nats://wake:p@"+addr), "NATS-RIGHTS", doctor.Warn)
	expect(t, examine(t, "nats://write:p@"+addr), "NATS-RIGHTS", doctor.Fail)
	expect(t, examine(t, "nats://create:p@"+addr), "NATS-RIGHTS", doctor.Fail) // the bucket is still missing: the two exams before did not create it
}
