package bench_test

import (
	"context"
	"errors"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

func startNATS(t testing.TB) []string { return []string{testserver.StartNATS(t, 1)[0].Addr} }

func natsConn(t testing.TB, addrs []string) *natsgo.Conn {
	conn, err := natsgo.Connect("nats://" + addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func newPawlOnNATS(t testing.TB, addrs []string) *peer {
	return newPawlOn(t, nats.New(natsConn(t, addrs), nil))
}

// newNATSKey returns a peer that locks by creating a key in a bucket with a TTL, and unlocks by
// deleting it. It polls every 5 ms.
func newNATSKey(t testing.TB, addrs []string) *peer {
	js, err := jetstream.New(natsConn(t, addrs))
	if err != nil {
		t.Fatal(err)
	}
	bucket, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "hand", TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	return &peer{name: "a key", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		for {
			revision, err := bucket.Create(ctx, key, []byte("held"))
			if !errors.Is(err, jetstream.ErrKeyExists) {
				return func(ctx context.Context) error { return bucket.Delete(ctx, key, jetstream.LastRevision(revision)) }, revision, err
			}
			time.Sleep(5 * time.Millisecond)
		}
	}}
}
