package etcd_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// With each server setting, pawl either works correctly, or grants nothing and names the setting in
// its error.
func TestSettings(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ name, flags, refusal string }{
		{"history is short", "--auto-compaction-mode=periodic --auto-compaction-retention=1s --snapshot-count=100 --compaction-batch-limit=10 --watch-progress-notify-interval=100ms", ""},
		{"slow elections", "--heartbeat-interval=300 --election-timeout=3000 --pre-vote=false --feature-gates=AllBeta=false --backend-batch-interval=10s", ""},
		{"all features", "--feature-gates=AllAlpha=true", ""},
		{"tight limits", "--max-txn-ops=3 --max-request-bytes=4096 --max-concurrent-streams=8 --backend-batch-limit=1 --grpc-keepalive-min-time=1h --grpc-keepalive-interval=1s", ""},
		{"tiny transactions", "--max-txn-ops=2", "--max-txn-ops"},
		{"tiny requests", "--max-request-bytes=256", "--max-request-bytes"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			addr := testserver.StartEtcd(t, testserver.EtcdOptions{Current: true, Args: strings.Fields(row.flags)})[0].Addr
			if row.refusal != "" {
				storetest.Refused(t, etcd.New(connect(t, addr), nil), driver.ErrUnsupported, row.refusal)
				return
			}
			conforms(t, func(t *testing.T) driver.Backend { return etcd.New(connect(t, addr), nil) })
		})
	}
}

func backendWith(t *testing.T, addr, prefix string, config clientv3.Config) driver.Backend {
	t.Helper()
	config.Endpoints, config.Logger = []string{addr}, zap.NewNop()
	client, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return etcd.New(client, &etcd.Options{Prefix: prefix})
}

func TestRights(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		addr := testserver.StartEtcd(t, testserver.EtcdOptions{Current: current, Args: []string{"--bcrypt-cost=4"}})[0].Addr
		admin, ctx := connect(t, addr), t.Context()
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{"root", "app"} {
			must(admin.UserAdd(ctx, name, "secret"))
			must(admin.RoleAdd(ctx, name))
			must(admin.UserGrantRole(ctx, name, name))
		}
		for _, name := range []string{"read", "write", "readwrite"} {
			right, err := clientv3.StrToPermissionType(name)
			must(nil, err)
			must(admin.RoleGrantPermission(ctx, "app", name+"/", clientv3.GetPrefixRangeEnd(name+"/"), right))
		}
		must(admin.AuthEnable(ctx))
		app := clientv3.Config{Username: "app", Password: "secret"}
		for _, prefix := range []string{"read/", "write/", "none/"} {
			storetest.Refused(t, backendWith(t, addr, prefix, app), fs.ErrPermission, "readwrite")
		}
		storetest.Refused(t, backendWith(t, addr, "readwrite/", clientv3.Config{}), fs.ErrPermission, "user")
		conforms(t, func(t *testing.T) driver.Backend { return backendWith(t, addr, "readwrite/", app) })
	})
}

func TestABadCertificateIsFinal(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	addr := testserver.StartEtcd(t, testserver.EtcdOptions{Current: true, TLS: certs})[0].Addr
	stranger, anonymous := certs.Client(), certs.Client()
	stranger.RootCAs, anonymous.Certificates = nil, nil
	older, foreign := anonymous.Clone(), certs.Client()
	older.MaxVersion, foreign.Certificates = tls.VersionTLS12, testserver.NewCertificates(t).Client().Certificates
	for name, config := range map[string]*tls.Config{"stranger": stranger, "anonymous": anonymous, "older": older, "foreign": foreign} {
		t.Run(name, func(t *testing.T) {
			storetest.Refused(t, backendWith(t, addr, "", clientv3.Config{TLS: config}), fs.ErrPermission, "certificate")
		})
	}
	t.Run("a URL, and each connection is reset", func(t *testing.T) {
		u, err := storeurl.Parse("etcds://"+addr, etcd.Opener())
		if err != nil {
			t.Fatal(err)
		}
		u.TLS.CA, u.Dial = certs.CA, dialReset
		b, err := u.Open()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { b.Close() })
		storetest.Refused(t, b, fs.ErrPermission, "certificate")
	})
	t.Run("the first connection is reset, and the next is slow", func(t *testing.T) {
		var dialed atomic.Bool
		dial := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			if !dialed.Swap(true) {
				return dialReset(ctx, "tcp", addr)
			}
			time.Sleep(2 * time.Second)
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		})
		storetest.Refused(t, backendWith(t, addr, "", clientv3.Config{TLS: anonymous, DialOptions: []grpc.DialOption{dial}}), fs.ErrPermission, "certificate")
	})
}

// dialReset returns a connection on which only the two writes of a TLS 1.3 handshake succeed.
func dialReset(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &resetConn{Conn: conn}, nil
}

type resetConn struct {
	net.Conn
	writes atomic.Int32
}

func (c *resetConn) Write(p []byte) (int, error) {
	if c.writes.Add(1) > 2 {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: os.NewSyscallError("write", syscall.EPIPE)}
	}
	return c.Conn.Write(p)
}

func TestAFullStoreGrantsNothingAndReleases(t *testing.T) {
	t.Parallel()
	store := connect(t, testserver.StartEtcd(t, testserver.EtcdOptions{Current: true})[0].Addr)
	client := newClient(t, etcd.New(store, nil), time.Minute)
	lease := mustAcquire(t, client.Mutex("k"))
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1}
	if _, err := pb.NewMaintenanceClient(store.ActiveConnection()).Alarm(t.Context(), alarm); err != nil {
		t.Fatal(err)
	}
	mustRelease(t, lease)
	if _, err := storetest.Try(t.Context(), client.Mutex("k")); !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "--quota-backend-bytes") {
		t.Errorf("got %v, want ErrRefused with the name of the quota", err)
	}
}

// conforms runs a short part of the conformance suite.
func conforms(t *testing.T, connect func(*testing.T) driver.Backend) {
	skip := make(map[string]string)
	for _, name := range drivertest.Guarantees() {
		if !slices.Contains([]string{"Exclusion", "ReaderWriter", "Blocks", "Revocation"}, name) {
			skip[name] = "TestConformance has it"
		}
	}
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			return drivertest.Store{Connect: func() driver.Backend { return connect(t) }}
		},
		TTL: 3 * time.Second, Prompt: 15 * time.Second, Skip: skip,
	})
}
