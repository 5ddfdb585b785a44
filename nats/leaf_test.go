package nats_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

func configFile(t *testing.T, text string) []string {
	path := filepath.Join(t.TempDir(), "nats.conf")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return []string{"-c", path}
}

// startHub starts a server that accepts leaf nodes, and returns their configuration.
func startHub(t *testing.T, config string) (hub *testserver.NATS, leafConfig string) {
	addr := "127.0.0.1:" + testserver.FreePort(t)
	hub = testserver.StartNATS(t, 1, configFile(t, fmt.Sprintf("%s\nleafnodes { listen: %q }", config, addr))...)[0]
	return hub, fmt.Sprintf("%s\nleafnodes { remotes: [{ url: \"nats://%s\" }] }\n", config, addr)
}

// ownJetStream returns the arguments of a leaf node that has its own JetStream.
func ownJetStream(t *testing.T, leafConfig, name string) []string {
	return append(configFile(t, leafConfig+"jetstream { domain: "+name+" }"), "-name", name)
}

func bucketOf(t *testing.T, server *testserver.NATS) (jetstream.JetStream, *jetstream.StreamInfo, error) {
	js, err := jetstream.New(dial(t, server.Addr), jetstream.WithDefaultTimeout(noHurry))
	must(t, err)
	stream, err := js.Stream(t.Context(), "KV_pawl")
	if err != nil {
		return js, nil, err
	}
	return js, stream.CachedInfo(), nil
}

// lockAsANewClient takes a lock with a client that has not seen the bucket, and leaves it held.
func lockAsANewClient(t *testing.T, server *testserver.NATS, o *nats.Options, key string) error {
	_, err := nats.New(dial(t, server.Addr), o).Acquire(t.Context(), driver.Claim{Key: key, ID: testserver.Unique(), Weight: 1, Capacity: 1, TTL: time.Hour})
	return err
}

// wantLockAfterRestart restarts server, and checks that it loads the bucket by itself, with the lock "held".
func wantLockAfterRestart(t *testing.T, server *testserver.NATS) {
	t.Helper()
	server.Kill()
	server.Start()
	if _, info, err := bucketOf(t, server); err != nil || info.Config.Replicas != 1 {
		t.Fatalf("after a restart: got %+v and %v, want the bucket with one replica", info, err)
	}
	if err := lockAsANewClient(t, server, nil, "held"); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("after a restart: got %v, want ErrHeld", err)
	}
}

func TestASingleServerWithAClusterNameGetsNoReplicas(t *testing.T) {
	t.Parallel()
	_, leafConfig := startHub(t, "")
	for name, args := range map[string][]string{
		"leaf node":                ownJetStream(t, leafConfig, "edge"),
		"a cluster without a port": configFile(t, "cluster { name: x }"),
	} {
		t.Run(name, func(t *testing.T) {
			server := testserver.StartOlderNATS(t, args...)
			must(t, lockAsANewClient(t, server, nil, "held"))
			must(t, lockAsANewClient(t, server, nil, "second"))
			must(t, lockAsANewClient(t, server, &nats.Options{Replicas: 3}, "third"))
			wantLockAfterRestart(t, server)
		})
	}
}

func TestADamagedBucketIsRepairedWithItsLocks(t *testing.T) {
	t.Parallel()
	_, leafConfig := startHub(t, "")
	for name, restartsFirst := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			server := testserver.StartOlderNATS(t, ownJetStream(t, leafConfig, name)...)
			must(t, lockAsANewClient(t, server, nil, "held"))
			js, info, err := bucketOf(t, server)
			must(t, err)
			info.Config.Replicas = 3
			_, err = js.UpdateStream(t.Context(), info.Config)
			must(t, err)

			if restartsFirst {
				server.Kill()
				server.Start()
				if _, _, err := bucketOf(t, server); !errors.Is(err, jetstream.ErrStreamNotFound) {
					t.Fatalf("got %v, want a server that can't load the bucket", err)
				}
			}
			must(t, lockAsANewClient(t, server, nil, "other"))
			wantLockAfterRestart(t, server)
		})
	}
}

func TestSeveralLeafNodesWithTheirOwnJetStreamAreRefused(t *testing.T) {
	t.Parallel()
	const users = `
no_auth_user: admin
authorization { users: [{ user: admin, password: p }, { user: limited, password: p, permissions: { publish: { deny: "$JS.API.STREAM.CREATE.>" } } }] }
`
	_, leafConfig := startHub(t, "")
	var hosts []any
	for _, name := range []string{"a", "b"} {
		leaf := testserver.StartNATS(t, 1, ownJetStream(t, leafConfig+users, name)...)[0]
		must(t, lockAsANewClient(t, leaf, nil, "creates the bucket"))
		hosts = append(hosts, leaf.Addr)
	}
	for _, login := range []string{"", "limited:p@"} {
		storetest.Refused(t, openURL(t, "nats://"+login+fmt.Sprintf("%s,%s", hosts...), nil), driver.ErrUnsupported, "not in a cluster")
	}
}

func TestSeveralLeafNodesMayShareTheJetStreamOfTheirHub(t *testing.T) {
	t.Parallel()
	_, leafConfig := startHub(t, `default_js_domain: { "$G": "" }`)
	var hosts []any
	for _, name := range []string{"a", "b"} {
		leaf := testserver.StartNATS(t, 1, append(configFile(t, leafConfig), "-name", name, "-js=false")...)[0]
		polltest.UntilNil(t, "the leaf node has connected", func() error { return lockAsANewClient(t, leaf, nil, testserver.Unique()) })
		hosts = append(hosts, leaf.Addr)
	}
	storetest.OneStore(t, openURL(t, fmt.Sprintf("nats://%s,%s", hosts...), nil))
}
