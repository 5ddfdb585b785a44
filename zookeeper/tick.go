package zookeeper

import (
	"context"
	"net"
	"time"

	"github.com/pawlock/pawl/internal/zkprobe"
)

// tick returns how late the leader may learn of a heartbeat. Options.TickTime may be too small, so the
// servers' value counts too. Until that is known, tick assumes the longest one that the session
// timeout allows. That does not shorten the grants on a new connection, because the leader has handled
// its connect request.
func (b *backend) tick() time.Duration {
	theirs := time.Duration(b.theirTick.Load())
	if theirs == 0 {
		theirs = b.dialer.sessionTimeout() / 2
	}
	return max(b.o.TickTime, min(theirs, heartbeatRetention/2))
}

// learnTicks asks each newly connected server for its tickTime. That needs a second connection, so it
// sleeps first, and a short-lived process never opens one.
func (b *backend) learnTicks() {
	var asked *monitoredConn
	for b.sleep(heartbeatRetention / 10) {
		if w := b.dialer.current.Load(); w != asked && b.learnTick(w.address) == nil {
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
	b.theirTick.Store(int64(tick))
	return nil
}
