package zookeeper

import (
	"context"
	"net"
	"time"

	"github.com/pawlock/pawl/internal/zkprobe"
)

// tick returns how late the leader may learn of a heartbeat. That is the greater of Options.TickTime
// and the servers' tickTime, which is capped at half of heartbeatRetention.
//
// Until the servers' value is known, tick assumes the worst case, half the session timeout. That does
// not shorten the grants on a new connection, because its connect request is a heartbeat that the
// leader has certainly seen.
func (b *backend) tick() time.Duration {
	theirs := time.Duration(b.serverTick.Load())
	if theirs == 0 {
		theirs = b.dialer.sessionTimeout() / 2
	}
	return max(b.o.TickTime, min(theirs, heartbeatRetention/2))
}

// learnTicks asks each newly connected server for its tickTime, which needs a second connection. It
// sleeps before the first request, so that a short-lived process never opens that connection.
func (b *backend) learnTicks() {
	var asked *monitoredConn
	for b.sleep(heartbeatRetention / 10) {
		w := b.dialer.current.Load()
		if w == asked {
			continue
		}
		if err := b.learnTick(w.address); err == nil {
			asked = w
		}
	}
}

func (b *backend) learnTick(address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*handshake)
	defer cancel()
	go func() {
		select {
		case <-b.stop:
			cancel()
		case <-ctx.Done():
		}
	}()

	server := zkprobe.Server(func(ctx context.Context) (net.Conn, error) { return b.dialer.open(ctx, "tcp", address, handshake) })
	tick := server.Tick(ctx)
	if tick == 0 {
		shortest, err := server.Agree(ctx, time.Millisecond)
		if err != nil {
			return err
		}
		tick = shortest / 2 // by default, minSessionTimeout is two ticks
	}

	b.serverTick.Store(int64(tick))
	return nil
}
