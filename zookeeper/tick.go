package zookeeper

import (
	"context"
	"net"
	"time"

	"github.com/pawlock/pawl/internal/zkprobe"
)

// tick returns how late the leader may hear of a sign of life. Options.TickTime may be too
// small, so the servers have a say. Until they have told, it is the longest tick that fits the
// session. That costs a new connection nothing, because the leader knows of its beginning.
func (b *backend) tick() time.Duration {
	theirs := time.Duration(b.theirTick.Load())
	if theirs == 0 {
		theirs = b.dialer.sessionTimeout() / 2
	}
	return max(b.o.TickTime, min(theirs, heartbeatRetention/2))
}

// learnTicks asks the server of each connection for its tick. It begins with a pause, so that a
// process which soon ends makes no second connection.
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
		tick = shortest / 2 // the default of minSessionTimeout
	}
	b.theirTick.Store(int64(tick))
	return nil
}
