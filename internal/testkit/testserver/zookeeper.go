package testserver

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// ZooKeeperTick is the servers' tickTime, which is the granularity of their timeouts.
const ZooKeeperTick = 100 * time.Millisecond

// ZooKeeperMaxSession is the longest session timeout that the servers accept.
const ZooKeeperMaxSession = time.Minute

// zooKeeperJar is the server from Debian's libzookeeper-java. Its manifest lists the other jars.
const zooKeeperJar = "/usr/share/java/zookeeper.jar"

// A ZooKeeper is a server, alone or in an ensemble.
type ZooKeeper struct {
	Addr       string // host:port on the loopback interface
	SecureAddr string // host:port for TLS; set only by StartSecureZooKeeper
	Data       string // the data directory

	*process
	main string // the Java main class
	conf string // the path of zoo.cfg
}

// StartZooKeeper starts an ensemble of n servers, and waits until all serve requests. Each setting is
// a line for zoo.cfg. If Java or ZooKeeper is missing, it skips the test, or fails it if PAWL_REQUIRE
// names zookeeper.
func StartZooKeeper(t testing.TB, n int, settings ...string) []*ZooKeeper {
	t.Helper()
	return StartZooKeeperOn(t, nil, n, settings...)
}

// EnsembleOfOne is the setting with which a single server is not standalone.
const EnsembleOfOne = "standaloneEnabled=false"

// StartZooKeeperOn is StartZooKeeper for servers that reach each other through peers, unless that is nil.
func StartZooKeeperOn(t testing.TB, peers *Peers, n int, settings ...string) []*ZooKeeper {
	t.Helper()
	Require(t, "zookeeper", "java")
	if _, err := os.Stat(zooKeeperJar); err != nil {
		Miss(t, "zookeeper", err.Error())
	}
	addrs := freeAddrs(t, 3*n)
	var configs []string
	for from, elections := range peers.electionRoutes(t, addrs[2*n:]) {
		var ensemble strings.Builder
		if n > 1 || slices.Contains(settings, EnsembleOfOne) {
			fmt.Fprintf(&ensemble, "initLimit=100\nsyncLimit=20\n")
			for i, route := range peers.quorumRoutes(t, from, addrs[n:2*n]) {
				_, electionPort, _ := net.SplitHostPort(elections[i])
				fmt.Fprintf(&ensemble, "server.%d=%s:%s\n", i+1, route, electionPort)
			}
		}
		configs = append(configs, ensemble.String()+strings.Join(settings, "\n"))
	}
	return start(t, addrs, configs...)
}

// StartSecureZooKeeper starts a server that also accepts TLS connections, from clients with a
// certificate.
func StartSecureZooKeeper(t testing.TB, certs *Certificates) *ZooKeeper {
	t.Helper()
	Require(t, "zookeeper", "java")
	if _, err := os.Stat(zooKeeperJar); err != nil {
		Miss(t, "zookeeper", err.Error())
	}
	pem := func(name string, files ...string) string {
		var all []byte
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, text...)
		}
		path := filepath.Join(tempDir(t), name)
		if err := os.WriteFile(path, all, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	addrs := freeAddrs(t, 2)
	_, port, _ := net.SplitHostPort(addrs[1])
	z := start(t, addrs[:1], fmt.Sprintf("secureClientPort=%s\nsecureClientPortAddress=127.0.0.1\nserverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n"+
		"ssl.keyStore.type=PEM\nssl.keyStore.location=%s\nssl.trustStore.type=PEM\nssl.trustStore.location=%s\nssl.clientAuth=need\n",
		port, pem("server.pem", certs.ServerCert, certs.ServerKey), pem("ca.pem", certs.CA)))[0]
	z.SecureAddr = addrs[1]
	return z
}

// start starts a server for each of configs. Clients find them at the first addresses of addrs.
func start(t testing.TB, addrs []string, configs ...string) (servers []*ZooKeeper) {
	t.Helper()
	defer starting.take(t)()
	for i, with := range configs {
		z := &ZooKeeper{Addr: addrs[i], Data: tempDir(t), process: newProcess(t, "ZooKeeper on "+addrs[i]), main: "ZooKeeperServerMain"}
		if len(configs) > 1 || strings.Contains(with, EnsembleOfOne) {
			z.main = "quorum.QuorumPeerMain"
		}
		z.configure(i+1, with)
		servers = append(servers, z)
		z.launch()
	}
	for _, z := range servers {
		z.await()
	}
	return servers
}

func (z *ZooKeeper) configure(id int, ensemble string) {
	z.t.Helper()
	z.conf = filepath.Join(z.Data, "zoo.cfg")
	_, port, _ := net.SplitHostPort(z.Addr)
	conf := fmt.Sprintf("tickTime=%d\nminSessionTimeout=200\nmaxSessionTimeout=%d\ndataDir=%s\nclientPort=%s\nclientPortAddress=127.0.0.1\n"+
		"admin.enableServer=false\n4lw.commands.whitelist=*\nmaxClientCnxns=0\n%s", ZooKeeperTick.Milliseconds(), ZooKeeperMaxSession.Milliseconds(), z.Data, port, ensemble)
	if err := os.WriteFile(z.conf, []byte(conf), 0o600); err != nil {
		z.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(z.Data, "myid"), fmt.Appendln(nil, id), 0o600); err != nil {
		z.t.Fatal(err)
	}
}

// Start starts the server again after Kill, with the data it had.
func (z *ZooKeeper) Start() {
	z.t.Helper()
	z.launch()
	z.await()
}

func (z *ZooKeeper) launch() {
	z.t.Helper()
	cmd := exec.Command("java", "-Xmx512m", "-Xms32m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dzookeeper.forceSync=no",
		"-Dreadonlymode.enabled=true", "-Dznode.container.checkIntervalMs=1000", "-cp", zooKeeperJar+":/usr/share/java/slf4j-nop.jar:/usr/share/java/netty-codec.jar:/usr/share/java/netty-resolver.jar",
		"org.apache.zookeeper.server."+z.main, z.conf)
	z.run(cmd)
}

func (z *ZooKeeper) await() {
	z.t.Helper()
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if _, err = z.Mode(); err == nil {
			return
		}
	}
	z.t.Fatalf("the server on %s serves: not after %v: %v", z.Addr, patience, err)
}

// Mode returns "standalone", "leader" or "follower". It returns an error if the server is not serving
// requests.
func (z *ZooKeeper) Mode() (string, error) {
	c, err := net.DialTimeout("tcp", z.Addr, time.Second)
	if err != nil {
		return "", err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Second)) // a starting server may accept a connection and never respond
	if _, err := io.WriteString(c, "srvr"); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(c)
	if err != nil {
		return "", err
	}
	_, mode, ok := strings.Cut(string(answer), "Mode: ")
	if !ok {
		return "", fmt.Errorf("it says %.60q", answer)
	}
	mode, _, _ = strings.Cut(mode, "\n")
	return mode, nil
}
