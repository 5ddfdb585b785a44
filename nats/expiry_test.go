package nats_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/record"
)

// The records expire after two seconds instead of a day. The test writes them directly, which is
// faster than locking.
func TestTheServerRemovesTheRecordsOfManyKeys(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	nc := dial(t, testserver.StartNATS(t, 1)[0].Addr)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(noHurry))
	check(err)
	var store nats.Store
	b, held := nats.NewThrough(js, func(s nats.Store) nats.Store { store = s; return s }), mutex("held")
	held.Grant, err = b.Acquire(t.Context(), held)
	check(err)
	r, err := store.Load(t.Context(), "held")
	check(err)
	for i := range 3000 {
		_, _, err := store.Swap(t.Context(), fmt.Sprint("order/", i), "", record.Write{State: []byte("{}"), Until: r.Now.Add(2 * time.Second)})
		check(err)
	}
	polltest.Until(t, "only the held key is left", func() bool {
		stream, err := js.Stream(t.Context(), "KV_pawl")
		return err == nil && stream.CachedInfo().State.NumSubjects == 1
	})
	_, err = b.Renew(t.Context(), held)
	check(err)
}
