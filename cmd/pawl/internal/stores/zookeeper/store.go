// Package zookeeper has the CLI's support for ZooKeeper: how to open it, and the checks of pawl
// doctor.
package zookeeper

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/zookeeper"
)

// Store returns the ZooKeeper entry for the CLI's list of stores.
func Store() doctor.Store {
	return doctor.Store{
		Opener: zookeeper.Opener(), Checks: checks(), Run: examine, ProbeEach: doctor.Members, Greeting: "srvr\r\n", RefIsPath: true,
		Denials: map[string]string{"zk: not authenticated": ""},
	}
}

type exam struct{ *doctor.Exam }

func examine(ctx context.Context, of *doctor.Exam) error {
	e := &exam{of}
	return e.zooKeeper(ctx)
}

// dial connects to the server at addr (host:port), with TLS if the URL asks for it.
func (e *exam) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, opening.ConnectTimeout)
	defer cancel()
	if !e.URL.Secure() {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	config, err := e.URL.TLS.Config()
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
}
