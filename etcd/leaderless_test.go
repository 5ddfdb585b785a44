package etcd

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

func TestWhichRequestsRequireALeader(t *testing.T) {
	r := newRig(t)
	grant := func() error {
		_, _, err := r.grant(t.Context(), clientv3.NoLease, 60)
		return err
	}
	write := func() error {
		_, err := r.write(t.Context(), nil, clientv3.OpDelete(r.names.line("k")))
		return err
	}
	responses := map[byte]error{'n': rpctypes.ErrGRPCNoLeader, 't': rpctypes.ErrGRPCTimeout}
	for _, step := range []struct {
		name     string
		members  int
		request  func() error
		failures string // the first responses
		want     string // L for a request that requires a leader, and - for another
		wantErr  error
	}{
		{"a single member", 1, write, "", "-", nil},
		{"a healthy cluster", 2, write, "", "L", nil},
		{"a cut-off member", 2, write, "n", "LL", nil},
		{"a write with an unknown outcome", 2, write, "t", "L", rpctypes.ErrTimeout},
		{"a repeatable request", 2, grant, "tt", "L--", nil},
		{"a short election", 2, grant, "nnnn", "LLLL-", nil},
		{"a long election begins", 2, write, "nnnnt", "LLLL-", rpctypes.ErrTimeout},
		{"it ends", 2, write, "", "-", nil},
		{"it has ended", 2, write, "", "L", nil},
	} {
		r.client.SetEndpoints([]string{r.addr, r.addr}[:step.members]...)
		got := ""
		r.intercept(func(ctx context.Context, _, _ any, send func() error) error {
			if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(rpctypes.MetadataRequireLeaderKey)) > 0 {
				got += "L"
			} else {
				got += "-"
			}
			if len(got) <= len(step.failures) {
				return responses[step.failures[len(got)-1]]
			}
			return send()
		})
		if err := step.request(); got != step.want || !errors.Is(err, step.wantErr) {
			t.Errorf("%s: got %s and %v, want %s and %v", step.name, got, err, step.want, step.wantErr)
		}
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
