package nats_test

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

func BenchmarkRush(b *testing.B) {
	connect := func(b *testing.B, addr string) storetest.Connection {
		nc := dial(b, addr)
		return storetest.Connection{Backend: nats.New(nc, nil), Ping: nc.FlushWithContext, Requests: func() int { return int(nc.Stats().OutMsgs) }}
	}
	b.Run("NATS", func(b *testing.B) { storetest.BenchmarkRush(b, testserver.StartNATS(b, 1)[0].Addr, connect) })
}
