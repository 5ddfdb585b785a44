package etcd

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pawlock/pawl/driver"
)

// checkVersion reads a member's version before the first grant, and rejects an unsafe one. It accepts a
// member that denies the request, because some versions of etcd allow it only for administrators.
func (b *backend) checkVersion(ctx context.Context) error {
	if b.versionChecked.Load() {
		return nil
	}
	version, err := ask(ctx, b, func(ctx context.Context, c connection) (string, error) {
		resp, err := pb.NewMaintenanceClient(c.grpc).Status(ctx, new(pb.StatusRequest), grpc.WaitForReady(true))
		if errors.Is(err, rpctypes.ErrAuthFailed) {
			return "", err // the request may succeed once the password is right
		}
		switch status.Code(err) {
		case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.Unimplemented, codes.Unknown:
			return "", nil
		}
		return resp.GetVersion(), rpctypes.Error(err)
	})
	switch {
	case err != nil:
		return refused(err) // not notSent, so that a command that starts during a restart of etcd waits for it
	case flaw(version) != "":
		return fmt.Errorf("%w: etcd %s %s, so two clients could hold the same lock: upgrade to 3.5.23, 3.6.5 or later", driver.ErrUnsupported, version, flaw(version))
	}
	b.versionChecked.Store(true)
	return nil
}

// flaw returns why an etcd version is unsafe for locks, or "". Bugs in lease renewal don't
// count, because no holder relies on a renewed lease: see Renew.
func flaw(version string) string {
	var major, minor, patch int
	switch _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); {
	case err != nil || major != 3:
	case minor < 3:
		return "can't compare a range of keys"
	case minor == 5 && patch < 3:
		return "can lose confirmed writes in a crash"
	}
	return ""
}
