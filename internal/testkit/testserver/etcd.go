package testserver

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// An Etcd is the process of one member of an etcd cluster.
type Etcd struct {
	Addr string // host:port for clients, on the loopback interface
	Name string // the member's name

	*process
	program string
	args    []string
	url     string
	http    *http.Client
}

// EtcdOptions say how a cluster is started. The zero value starts one member of the installed etcd.
type EtcdOptions struct {
	Members int           // default 1
	Current bool          // use the current release, which .ci/etcd builds, instead of the installed one
	TLS     *Certificates // serve clients over TLS, and require a client certificate
	Args    []string      // extra command-line arguments for each member
	Peers   *Peers        // if not nil, it carries the Raft messages
}

// EtcdProgram returns the path of etcd or etcdctl. If the program is missing, it skips the test, or
// fails it if PAWL_REQUIRE names etcd (etcd-current for the current release).
func EtcdProgram(t testing.TB, name string, current bool) string {
	t.Helper()
	skipIfShort(t)
	if !current {
		Require(t, "etcd", name)
		return name
	}
	p := filepath.Join(checkout(), ".bin/etcd", name)
	if _, err := os.Stat(p); err != nil {
		Miss(t, "etcd-current", err.Error()+": .ci/etcd builds it")
	}
	return p
}

// StartEtcd starts a cluster and waits until each member responds. The logs are shown if the test
// fails.
func StartEtcd(t testing.TB, o EtcdOptions) []*Etcd {
	t.Helper()
	program := EtcdProgram(t, "etcd", o.Current)
	n := max(o.Members, 1)
	addrs := freeAddrs(t, 2*n)
	scheme, transport := "http://", new(http.Transport)
	if o.TLS != nil {
		scheme, transport.TLSClientConfig = "https://", o.TLS.Client()
	}
	advertised := o.Peers.etcdFronts(t, addrs[n:])
	var cluster []string
	for i := range n {
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, advertised[i]))
	}
	var members []*Etcd
	for i := range n {
		dir := memoryDir(t)
		e := &Etcd{
			Addr: addrs[i], Name: fmt.Sprintf("m%d", i), process: newProcess(t, "etcd on "+addrs[i]), program: program, url: scheme + addrs[i],
			http: &http.Client{Timeout: 2 * time.Second, Transport: transport},
		}
		e.args = []string{
			"--name", e.Name, "--data-dir", filepath.Join(dir, "data"),
			"--listen-client-urls", e.url, "--advertise-client-urls", e.url,
			"--listen-peer-urls", "http://" + addrs[n+i], "--initial-advertise-peer-urls", "http://" + advertised[i],
			"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "new",
			"--log-level", "warn", "--logger", "zap",
		}
		if o.TLS != nil {
			e.args = append(e.args, o.TLS.etcdArgs()...)
		}
		e.args = append(e.args, o.Args...)
		t.Cleanup(e.http.CloseIdleConnections)
		members = append(members, e)
	}
	launchAll(t, members)
	for _, e := range members {
		e.await()
	}
	return members
}

// launchAll starts the members, and holds a slot of the pool starting until they all listen. After
// that they only wait for an election, which needs little CPU.
func launchAll(t testing.TB, members []*Etcd) {
	t.Helper()
	defer starting.take(t)()
	for _, e := range members {
		e.launch()
	}
	for _, e := range members {
		polltest.UntilNil(t, "etcd on "+e.Addr+" listens", func() error {
			conn, err := net.Dial("tcp", e.Addr)
			if err == nil {
				conn.Close()
			}
			return err
		})
	}
}

// Start starts the member again after Kill, with the data that it had.
func (e *Etcd) Start() {
	e.t.Helper()
	e.launch()
	e.await()
}

func (e *Etcd) launch() {
	e.t.Helper()
	cmd := exec.Command(e.program, e.args...)
	cmd.Env = os.Environ()
	if runtime.GOARCH != "amd64" {
		cmd.Env = append(cmd.Env, "ETCD_UNSUPPORTED_ARCH="+runtime.GOARCH) // etcd 3.4 requires it
	}
	e.run(cmd)
}

// await waits until the member is healthy, which includes having a leader.
func (e *Etcd) await() {
	e.t.Helper()
	polltest.UntilNil(e.t, "etcd on "+e.Addr+" is healthy", func() error {
		resp, err := e.http.Get(e.url + "/health")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err == nil && !strings.Contains(string(body), `"health":"true"`) {
			err = fmt.Errorf("it says %s", body)
		}
		return err
	})
}
