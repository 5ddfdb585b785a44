package forpid

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"runtime"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/handle"
)

// Only Linux has abstract sockets, which leave no file behind. A renewer that can't be woken
// notices a release at its next renewal.
const canWakeRenewer = runtime.GOOS == "linux"

// Wake tells the renewers of hs on this machine, if any, to check their locks.
func Wake(hs []handle.Handle) {
	if !canWakeRenewer {
		return
	}
	for _, h := range hs {
		conn, err := net.DialUnix("unixgram", nil, renewerAddress(h.Key, h.ID))
		if err != nil {
			continue
		}
		_ = conn.SetDeadline(time.Now().Add(5 * time.Second)) // the queue of a stopped renewer may be full
		_, _ = conn.Write([]byte{0})
		_ = conn.Close()
	}
}

// renewWhenWoken renews l in the background after each [Wake], until this process exits.
// Any local user can write to the socket, so only the store's response may end the lease, and
// the renewals are paced.
func renewWhenWoken(l *pawl.Lease) {
	if !canWakeRenewer {
		return
	}
	conn, err := net.ListenUnixgram("unixgram", renewerAddress(l.Key(), l.ID()))
	if err != nil {
		return
	}
	go func() {
		defer conn.Close()
		for {
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				return
			}
			_ = l.Renew(context.Background()) // a loss cancels the lease's context
			time.Sleep(time.Second)
		}
	}()
}

// renewerAddress uses a hash, because the names of sockets are short and public.
func renewerAddress(key, id string) *net.UnixAddr {
	return &net.UnixAddr{Net: "unixgram", Name: fmt.Sprintf("@pawl-keeper-%x", sha256.Sum256([]byte(id+" "+key)))}
}
