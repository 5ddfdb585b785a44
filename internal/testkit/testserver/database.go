package testserver

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A Database is a database server process. It requires no passwords.
type Database struct {
	Addr string // host:port on the loopback interface

	t     testing.TB
	what  string // the server's name, as in PAWL_REQUIRE
	user  string // the system user that runs the server
	argv  []string
	ready func() error
	dir   string
	stop  os.Signal // what Kill sends

	mu   sync.Mutex
	kill func() // guarded by mu
	log  *Output
}

// StartPostgres starts a PostgreSQL server whose user and database are both named postgres. If
// PostgreSQL is not installed, it skips the test, or fails it if PAWL_REQUIRE names postgres.
func StartPostgres(t testing.TB) *Database {
	t.Helper()
	server, initdb := postgresProgram("postgres"), postgresProgram("initdb")
	Require(t, "postgres", server, initdb)
	d := newDatabase(t, "postgres", "postgres")
	data := filepath.Join(d.dir, "data")
	d.run(initdb, "-D", data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	settings, err := os.OpenFile(filepath.Join(data, "postgresql.conf"), os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = settings.WriteString("fsync = off\n") // ALTER SYSTEM can turn it on
		err = errors.Join(err, settings.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return d.servePostgres(data)
}

// StartStandby starts a PostgreSQL standby that replicates primary.
func StartStandby(t testing.TB, primary *Database) *Database {
	t.Helper()
	d := newDatabase(t, "postgres", "postgres")
	data := filepath.Join(d.dir, "data")
	d.run(postgresProgram("pg_basebackup"), "-d", "postgres://postgres@"+primary.Addr, "-D", data, "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	return d.servePostgres(data)
}

func (d *Database) servePostgres(data string) *Database {
	d.t.Helper()
	host, port, _ := net.SplitHostPort(d.Addr)
	d.argv = []string{postgresProgram("postgres"), "-D", data, "-p", port, "-h", host, "-k", "", "-c", "max_connections=500", "-c", "shared_buffers=16MB", "-c", "dynamic_shared_memory_type=mmap"}
	d.ready = func() error { return admits(d.Addr) }
	d.Start()
	return d
}

// StartPgBouncer starts PgBouncer in transaction mode in front of server. If PgBouncer is not
// installed, it skips the test, or fails it if PAWL_REQUIRE names pgbouncer.
func StartPgBouncer(t testing.TB, server *Database) *Database {
	t.Helper()
	return StartPgBouncerWithPool(t, server, 4)
}

// StartPgBouncerWithPool is StartPgBouncer with that many connections to the server.
func StartPgBouncerWithPool(t testing.TB, server *Database, connections int) *Database {
	t.Helper()
	Require(t, "pgbouncer", "pgbouncer")
	d := newDatabase(t, "pgbouncer", "postgres")
	host, port, _ := net.SplitHostPort(server.Addr)
	ownHost, ownPort, _ := net.SplitHostPort(d.Addr)
	config := filepath.Join(d.dir, "pgbouncer.ini")
	text := fmt.Sprintf(`[databases]
* = host=%s port=%s user=postgres
[pgbouncer]
listen_addr = %s
listen_port = %s
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = %d
max_client_conn = 1000
`, host, port, ownHost, ownPort, connections)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	d.argv = []string{"pgbouncer", config}
	d.ready = func() error { return admits(d.Addr) }
	d.Start()
	return d
}

// StartPgpool starts Pgpool-II in front of a primary and its standby. It sends every read that it may
// to the standby, and takes only the sequence functions for writes, as a popular Helm chart sets it up.
func StartPgpool(t testing.TB, primary, standby *Database) *Database {
	t.Helper()
	Require(t, "pgpool", "pgpool")
	d := newDatabase(t, "pgpool", "postgres")
	host, port, _ := net.SplitHostPort(d.Addr)
	text := fmt.Sprintf(`backend_clustering_mode = 'streaming_replication'
listen_addresses = '%s'
port = %s
pcp_listen_addresses = ''
pcp_port = %s
socket_dir = '%[4]s'
pcp_socket_dir = '%[4]s'
logdir = '%[4]s'
pid_file_name = '%[4]s/pgpool.pid'
num_init_children = 8
pool_passwd = ''
sr_check_user = 'postgres'
load_balance_mode = on
write_function_list = 'nextval,setval'
`, host, port, FreePort(t), d.dir)
	for i, server := range []*Database{standby, primary} { // as after a failover. Pgpool passes on the first one's response to a commit
		host, port, _ := net.SplitHostPort(server.Addr)
		text += fmt.Sprintf("backend_hostname%[1]d = '%s'\nbackend_port%[1]d = %[3]s\nbackend_weight%[1]d = %[4]d\n", i, host, port, 1-i)
	}

	config, passwords := filepath.Join(d.dir, "pgpool.conf"), filepath.Join(d.dir, "pcp.conf")
	if err := errors.Join(os.WriteFile(config, []byte(text), 0o644), os.WriteFile(passwords, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	d.stop = os.Interrupt // its children would outlive SIGKILL
	d.argv = []string{"pgpool", "-n", "-f", config, "-F", passwords}
	d.ready = func() error { return admits(d.Addr) }
	d.Start()
	return d
}

// admits returns nil if the server at addr accepts a PostgreSQL startup message.
func admits(addr string) error {
	const login = "\x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00" // the length, protocol version 3, and the user
	head, err := firstAnswer(addr, login)
	if err == nil && head[0] != 'R' {
		return errors.New("the server is starting")
	}
	return err
}

// postgresProgram returns the path of a PostgreSQL program. Debian installs these outside of PATH.
func postgresProgram(name string) string {
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	if all, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(all) > 0 {
		return slices.Max(all)
	}
	return name
}

// StartMariaDB starts a MariaDB server with a database named test, and adds args to its command line.
// If MariaDB is not installed, it skips the test, or fails it if PAWL_REQUIRE names mariadb.
func StartMariaDB(t testing.TB, args ...string) *Database {
	t.Helper()
	Require(t, "mariadb", "mariadbd", "mariadb-install-db")
	d := newDatabase(t, "mariadb", "mysql")
	data := filepath.Join(d.dir, "data")
	d.run("mariadb-install-db", "--no-defaults", "--datadir="+data, "--auth-root-authentication-method=normal",
		"--tmpdir="+d.dir, "--innodb-buffer-pool-size=16M", "--innodb-log-file-size=8M")
	host, port, _ := net.SplitHostPort(d.Addr)
	d.argv = []string{"mariadbd", "--no-defaults", "--datadir=" + data, "--bind-address=" + host, "--port=" + port, "--socket=" + filepath.Join(d.dir, "s.sock"),
		"--tmpdir=" + d.dir, // not shared, because a starting server deletes the temporary tables there
		"--skip-grant-tables", "--innodb-flush-log-at-trx-commit=2", "--innodb-buffer-pool-size=16M", "--innodb-log-file-size=8M"}
	d.argv = append(d.argv, args...)
	d.ready = func() error { return greets(d.Addr) }
	d.Start()
	return d
}

// StartMySQL starts a MySQL server with a database named test, and adds args to its command line. If
// MySQL is not installed, it skips the test, or fails it if PAWL_REQUIRE names conda.
func StartMySQL(t testing.TB, args ...string) *Database {
	t.Helper()
	server := Conda(t, "mysql", "mysqld")
	d := newDatabase(t, "conda", "root") // other users may have no access to the checkout, which has mysqld
	d.what = "mysql"
	first := filepath.Join(d.dir, "first.sql")
	if err := os.WriteFile(first, []byte("CREATE DATABASE test;\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	common := []string{server, "--no-defaults", "--user=root", "--datadir=" + filepath.Join(d.dir, "data"), "--tmpdir=" + d.dir, "--skip-log-bin",
		"--performance-schema=OFF", "--innodb-flush-log-at-trx-commit=2", "--innodb-buffer-pool-size=32M", "--innodb-redo-log-capacity=16M"}
	d.run(slices.Concat(common, []string{"--initialize-insecure", "--init-file=" + first})...)
	host, port, _ := net.SplitHostPort(d.Addr)
	d.argv = slices.Concat(common, []string{"--bind-address=" + host, "--port=" + port, "--socket=" + filepath.Join(d.dir, "s.sock"), "--loose-mysqlx=OFF"}, args)
	d.ready = func() error { return greets(d.Addr) }
	d.Start()
	return d
}

// StartGalera starts a Galera cluster of two MariaDB servers. If Galera is not installed, it skips the
// test, or fails it if PAWL_REQUIRE names mariadb.
func StartGalera(t testing.TB) (nodes [2]*Database) {
	t.Helper()
	const provider = "/usr/lib/galera/libgalera_smm.so"
	if _, err := os.Stat(provider); err != nil {
		Miss(t, "mariadb", err.Error())
	}
	Require(t, "mariadb", "rsync") // Galera copies the first node's data with it
	first := ""
	for i := range nodes {
		addrs := freeAddrs(t, 3)
		nodes[i] = StartMariaDB(t, "--wsrep-on=ON", "--wsrep-provider="+provider, "--wsrep-cluster-address=gcomm://"+first, "--binlog-format=ROW",
			"--wsrep-sst-receive-address="+addrs[2], "--wsrep-node-address="+addrs[0],
			"--wsrep-provider-options=gcache.size=8M;evs.suspect_timeout=PT1M;evs.inactive_timeout=PT2M;gmcast.peer_timeout=PT1M;"+
				"gmcast.listen_addr=tcp://"+addrs[0]+";ist.recv_addr="+addrs[1])
		first = addrs[0]
	}
	return nodes
}

// greets returns nil if the server at addr sends a MySQL handshake.
func greets(addr string) error {
	head, err := firstAnswer(addr, "")
	if err == nil && head[4] != 10 { // the protocol version
		return errors.New("the server greets with an error")
	}
	return err
}

func firstAnswer(addr, request string) (head [5]byte, err error) {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return head, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Second))
	if _, err = io.WriteString(conn, request); err == nil {
		_, err = io.ReadFull(conn, head[:])
	}
	return head, err
}

// SQLiteFile returns a path for a new SQLite database, in memory if there is room.
func SQLiteFile(t testing.TB) string { return filepath.Join(memoryDir(t), "locks.db") }

// OnDisk wraps a test so that its databases keep their files on disk instead of in memory, as in a
// benchmark.
type OnDisk struct{ testing.TB }

// newDatabase prepares a server. If the test runs as root, the server runs as the given user, because
// database servers refuse to run as root.
func newDatabase(t testing.TB, what, user string) *Database {
	t.Helper()
	dir := memoryDir
	switch t.(type) {
	case *testing.B, OnDisk:
		dir = tempDir // an fsync must have its real cost
	}
	d := &Database{Addr: freeAddrs(t, 1)[0], t: t, what: what, user: user, dir: dir(t), stop: os.Kill, log: new(Output)}
	if err := giveTo(user, d.dir); err != nil {
		Miss(t, what, err.Error())
	}
	t.Cleanup(func() {
		d.Kill()
		if t.Failed() {
			t.Logf("log of %s on %s:\n%s", what, d.Addr, d.log)
		}
	})
	return d
}

// command returns a command that runs as the server's user.
func (d *Database) command(argv ...string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = d.dir // that user may have no access to the test's working directory
	cmd.Env = append(os.Environ(), "HOME="+d.dir, "LC_ALL=C")
	cmd.Stdout, cmd.Stderr = d.log, d.log
	runAs(cmd, d.user)
	endWithTest(cmd)
	return cmd
}

func (d *Database) run(argv ...string) {
	d.t.Helper()
	defer starting.take(d.t)()
	if err := d.command(argv...).Run(); err != nil {
		d.t.Fatalf("%s: %v", strings.Join(argv, " "), err)
	}
}

// Start starts the server again after Kill, and waits until it responds. It retries if the server
// exits, because a killed server's child processes can block the new one until they have exited too.
func (d *Database) Start() {
	d.t.Helper()
	var ended chan error
	polltest.UntilNil(d.t, fmt.Sprintf("%s on %s answers", d.what, d.Addr), func() error {
		if ended == nil {
			ended = d.launch()
		}
		select {
		case err := <-ended:
			ended = nil
			return fmt.Errorf("the server has ended: %w", err)
		default:
			return d.ready()
		}
	})
}

// launch starts the process, and returns a channel that gets the result when it exits.
func (d *Database) launch() chan error {
	d.t.Helper()
	cmd := d.command(d.argv...)
	if err := cmd.Start(); err != nil {
		d.t.Fatalf("start %s: %v", d.argv[0], err)
	}
	ended, gone := make(chan error, 1), make(chan struct{})
	go func() {
		ended <- cmd.Wait()
		close(gone)
	}()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.kill = func() {
		cmd.Process.Signal(d.stop)
		<-gone
	}
	return ended
}

// Kill kills the server, as in a crash, and waits until it has exited.
func (d *Database) Kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.kill != nil {
		d.kill()
	}
}
