package goredis

import (
	"context"
	"errors"
	"net"
)

// After as many failed dials as its pool has connections, go-redis stops dialling for requests, and only
// probes the server every second or so. With the small pool of a URL, a holder would then miss the grace
// of a server that returns empty. A beat therefore tries a pool of its own.

func failedToDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// sendOnNewPool sends call on a connection that is closed afterwards.
func (n *node) sendOnNewPool(ctx context.Context, call scriptCall) (any, error) {
	rdb, err := n.redial()
	if err != nil {
		return nil, err
	}
	defer rdb.Close()
	cmd := call.command(ctx)
	_ = rdb.Process(ctx, once{cmd}) // the error is also stored in cmd
	return cmd.Result()
}
