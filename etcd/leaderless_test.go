package etcd

import (
	"context"
	"errors"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

func TestAClusterRequestFirstRequiresALeaderExceptInAnElection(t *testing.T) {
	r := newRig(t)
	grant := func() error {
		_, _, err := r.createLease(t.Context(), clientv3.NoLease, 60)
		return err
	}
	write := func() error {
		_, err := r.write(t.Context(), nil, clientv3.OpDelete(r.names.line("k")))
		return err
	}

	const leader, anyMember = "requires a leader", "accepts any member"
	noLeader, timeout := rpctypes.ErrGRPCNoLeader, rpctypes.ErrGRPCTimeout

	// The steps share one backend, and the last two continue the long election.
	for _, step := range []struct {
		name     string
		members  int
		request  func() error
		failures []error  // the first responses
		want     []string // for each attempt
		wantErr  error
	}{
		{"a single member", 1, write, nil, []string{anyMember}, nil},
		{"a healthy cluster", 2, write, nil, []string{leader}, nil},
		{"a cut-off member", 2, write, []error{noLeader}, []string{leader, leader}, nil},
		{"a write with an unknown outcome", 2, write, []error{timeout}, []string{leader}, rpctypes.ErrTimeout},
		{"a repeatable request", 2, grant, []error{timeout, timeout}, []string{leader, anyMember, anyMember}, nil},
		{
			"a short election", 2, grant,
			[]error{noLeader, noLeader, noLeader, noLeader},
			[]string{leader, leader, leader, leader, anyMember}, nil,
		},
		{
			"a long election begins", 2, write,
			[]error{noLeader, noLeader, noLeader, noLeader, timeout},
			[]string{leader, leader, leader, leader, anyMember}, rpctypes.ErrTimeout,
		},
		{"the long election ends", 2, write, nil, []string{anyMember}, nil},
		{"after the long election", 2, write, nil, []string{leader}, nil},
	} {
		t.Run(step.name, func(t *testing.T) {
			r.client.SetEndpoints([]string{r.addr, r.addr}[:step.members]...)
			var got []string
			r.intercept(func(ctx context.Context, _, _ any, send func() error) error {
				if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(rpctypes.MetadataRequireLeaderKey)) > 0 {
					got = append(got, leader)
				} else {
					got = append(got, anyMember)
				}
				if len(got) <= len(step.failures) {
					return step.failures[len(got)-1]
				}
				return send()
			})

			if err := step.request(); !slices.Equal(got, step.want) || !errors.Is(err, step.wantErr) {
				t.Errorf("got %q and %v, want %q and %v", got, err, step.want, step.wantErr)
			}
		})
	}
}

// A connection to a single member would reach that member with each retry, and so feign an election.
func TestAConnectionToOneMemberRequiresNoLeader(t *testing.T) {
	r := newRig(t)
	r.client.SetEndpoints(r.addr, r.addr)
	sent := 0
	_, err := skipLeaderless(r.backend, true, func(context.Context, connection) (int, error) {
		sent++
		return 0, rpctypes.ErrNoLeader
	})(t.Context(), r.spares.open(t.Context(), r.client, nil).connection)
	if sent != 1 || r.electing.Load() {
		t.Errorf("got %v after %d requests, and electing = %v, want 1 request and no election", err, sent, r.electing.Load())
	}
}
