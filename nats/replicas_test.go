package nats_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

// formedCluster starts n servers, and returns once they can place a stream on all of them.
func formedCluster(t *testing.T, n int) jetstream.JetStream {
	servers := testserver.StartNATS(t, n)
	js, err := jetstream.New(dial(t, servers[0].Addr), jetstream.WithDefaultTimeout(noHurry))
	must(t, err)
	awaitRoutes(t, servers)
	polltest.UntilNil(t, "the cluster has formed", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "other", Replicas: n})
		return err
	})
	return js
}

// awaitReplicas lets new clients with the options o take locks, until the bucket has want replicas.
func awaitReplicas(t *testing.T, js jetstream.JetStream, o *nats.Options, want int) {
	t.Helper()
	polltest.UntilNil(t, "the replicas", func() error {
		if _, err := newClient(t, nats.New(js.Conn(), o), time.Minute).Mutex(testserver.Unique()).TryAcquire(t.Context()); err != nil {
			return err
		}
		bucket, err := js.Stream(t.Context(), "KV_pawl")
		if err == nil && bucket.CachedInfo().Config.Replicas != want {
			err = fmt.Errorf("got %d replicas, want %d", bucket.CachedInfo().Config.Replicas, want)
		}
		return err
	})
}

func TestANewBucketHasAsManyReplicasAsTheClusterAllows(t *testing.T) {
	t.Parallel()
	for _, servers := range []int{2, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) { awaitReplicas(t, formedCluster(t, servers), nil, servers) })
	}
}

func TestABucketGainsReplicasButNeverLosesThem(t *testing.T) {
	t.Parallel()
	js, one := formedCluster(t, 3), &nats.Options{Replicas: 1}
	awaitReplicas(t, js, one, 1)
	lease, err := newClient(t, nats.New(js.Conn(), one), time.Hour).Mutex("held").Acquire(t.Context())
	must(t, err)
	awaitReplicas(t, js, nil, 3)
	awaitReplicas(t, js, one, 3)
	polltest.UntilNil(t, "the lock is still held", func() error { return lease.Renew(t.Context()) })
}

func TestSeveralHostsOfStandaloneServersAreRefused(t *testing.T) {
	t.Parallel()
	one, two := testserver.StartNATS(t, 1)[0].Addr, testserver.StartNATS(t, 1)[0].Addr
	storetest.Refused(t, openURL(t, "nats://"+one+","+two, nil), driver.ErrUnsupported, "not in a cluster")
	storetest.OneStore(t, openURL(t, "nats://"+one+","+one, nil))
}
