package testserver

import (
	"bufio"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A NATS is a nats-server process with JetStream.
type NATS struct {
	Addr string // host:port on the loopback interface

	*process
	args []string
}

// StartNATS starts a cluster of n servers with args added to their command lines, and waits until each
// one responds. It skips the test if .ci/nats has not built the server, or fails it if PAWL_REQUIRE
// names nats.
func StartNATS(t testing.TB, n int, args ...string) []*NATS {
	t.Helper()
	return StartNATSOn(t, nil, n, args...)
}

// StartNATSOn is StartNATS for servers that reach each other through peers, unless that is nil.
func StartNATSOn(t testing.TB, peers *Peers, n int, args ...string) []*NATS {
	t.Helper()
	return startNATS(t, unpacked(t, "nats", "nats-server"), peers, n, args)
}

// StartOlderNATS starts one server of the version in tools/nats-older.
func StartOlderNATS(t testing.TB, args ...string) *NATS {
	t.Helper()
	return startNATS(t, unpacked(t, "nats", "nats-server-older"), nil, 1, args)[0]
}

func startNATS(t testing.TB, program string, peers *Peers, n int, args []string) []*NATS {
	t.Helper()
	addrs := freeAddrs(t, 2*n)
	defer starting.take(t)()
	var servers []*NATS
	for i, addr := range addrs[:n] {
		dir := memoryDir(t)
		s := &NATS{Addr: addr, process: newProcess(t, "NATS on "+addr)}
		host, port, _ := net.SplitHostPort(addr)
		s.args = []string{program, "-a", host, "-p", port, "-js", "-sd", dir, "-name", fmt.Sprint("n", i)}
		if n > 1 {
			s.args = append(s.args, "-cluster_name", "test", "-cluster", "nats://"+addrs[n+i], "-routes", "nats://"+strings.Join(peers.routes(t, i, addrs[n:]), ",nats://"))
		}
		if peers != nil { // nothing listens there, so no server finds a route around the proxies
			s.args = append(s.args, "-cluster_advertise", freeAddrs(t, 1)[0])
		}
		s.args = append(s.args, args...)
		s.launch()
		servers = append(servers, s)
	}
	for _, s := range servers {
		s.await()
	}
	return servers
}

// Start starts the server again after Kill, with the data that it had.
func (n *NATS) Start() {
	n.t.Helper()
	n.launch()
	n.await()
}

func (n *NATS) launch() {
	n.t.Helper()
	n.run(exec.Command(n.args[0], n.args[1:]...))
}

func (n *NATS) await() {
	n.t.Helper()
	polltest.UntilNil(n.t, "NATS on "+n.Addr+" answers", func() error {
		conn, err := net.DialTimeout("tcp", n.Addr, time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil { // handshake_first delays the greeting
			return err
		}
		greeting, err := bufio.NewReader(conn).ReadString('\n')
		if err == nil && !strings.HasPrefix(greeting, "INFO ") {
			err = fmt.Errorf("it says %q", greeting)
		}
		return err
	})
}
