// Package etcd has the CLI's support for etcd: how to open it, and the checks of pawl doctor.
package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/opening"
)

// Store returns the etcd entry for the CLI's list of stores.
func Store() doctor.Store {
	return doctor.Store{
		Opener: etcd.Opener(), Checks: checks(), Run: examine, ProbeEach: doctor.Members, Greeting: "GET /version HTTP/1.0\r\n\r\n",
		Denials: map[string]string{"etcdserver: permission denied": "", "etcdserver: authentication failed": "", "etcdserver: user name is empty": ""},
	}
}

type exam struct{ *doctor.Exam }

func examine(ctx context.Context, of *doctor.Exam) error {
	e := &exam{of}
	return e.etcd(ctx)
}

func (e *exam) connect() (*clientv3.Client, error) {
	return opening.Client[*clientv3.Client](etcd.Opener(), e.URL)
}
