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
)

// A Database is the process of a database server. It asks nobody for a password.
type Database struct {
	Addr string // host:port on the loopback interface

	t     testing.TB
	what  string // as PAWL_REQUIRE has it
	user  string // that it runs as
	argv  []string
	ready func() error
	dir   string

	mu   sync.Mutex
	kill func() // guarded by mu
	log  *output
}

// StartPostgres starts a PostgreSQL server, with the user and the database postgres.
// It skips the test if that is not installed, and fails it if PAWL_REQUIRE names
// postgres.
func StartPostgres(t testing.TB) *Database {
	t.Helper()
	server, initdb, isReady := postgresProgram("postgres"), postgresProgram("initdb"), postgresProgram("pg_isready")
	Require(t, "postgres", server, initdb, isReady)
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
	host, port, _ := net.SplitHostPort(d.Addr)
	d.argv = []string{server, "-D", data, "-p", port, "-h", host, "-k", "", "-c", "max_connections=200", "-c", "shared_buffers=16MB"}
	d.ready = func() error { return exec.Command(isReady, "-q", "-h", host, "-p", port).Run() }
	d.Start()
	return d
}

// StartPgBouncer starts PgBouncer in transaction mode in front of server. It skips the test
// if that is not installed, and fails it if PAWL_REQUIRE names pgbouncer.
func StartPgBouncer(t testing.TB, server *Database) *Database {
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
default_pool_size = 4
max_client_conn = 1000
`, host, port, ownHost, ownPort)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	isReady := postgresProgram("pg_isready")
	d.argv = []string{"pgbouncer", config}
	d.ready = func() error { return exec.Command(isReady, "-q", "-h", ownHost, "-p", ownPort).Run() }
	d.Start()
	return d
}

// postgresProgram returns a program of PostgreSQL, which Debian keeps out of the
// path.
func postgresProgram(name string) string {
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	if all, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(all) > 0 {
		return slices.Max(all)
	}
	return name
}

// StartMariaDB starts a MariaDB server, with the database test and more arguments. It
// skips the test if that is not installed, and fails it if PAWL_REQUIRE names mariadb.
func StartMariaDB(t testing.TB, args ...string) *Database {
	t.Helper()
	Require(t, "mariadb", "mariadbd", "mariadb-install-db")
	d := newDatabase(t, "mariadb", "mysql")
	data := filepath.Join(d.dir, "data")
	d.run("mariadb-install-db", "--no-defaults", "--datadir="+data, "--auth-root-authentication-method=normal")
	host, port, _ := net.SplitHostPort(d.Addr)
	d.argv = []string{"mariadbd", "--no-defaults", "--datadir=" + data, "--bind-address=" + host, "--port=" + port, "--socket=" + filepath.Join(d.dir, "s.sock"),
		"--tmpdir=" + d.dir, // when a server starts, it removes the temporary tables that it finds
		"--skip-grant-tables", "--innodb-flush-log-at-trx-commit=2", "--innodb-buffer-pool-size=16M", "--innodb-log-file-size=8M"}
	d.argv = append(d.argv, args...)
	d.ready = func() error { return greets(d.Addr) }
	d.Start()
	return d
}

// StartMySQL starts a MySQL server, with the database test and more arguments. It skips the
// test if that is not installed, and fails it if PAWL_REQUIRE names conda.
func StartMySQL(t testing.TB, args ...string) *Database {
	t.Helper()
	server := Conda(t, "mysql", "mysqld")
	d := newDatabase(t, "conda", "root") // the checkout may be closed to other users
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

// StartGalera starts a Galera cluster of one MariaDB server. It skips the test if that is
// not installed, and fails it if PAWL_REQUIRE names mariadb.
func StartGalera(t testing.TB) *Database {
	t.Helper()
	const provider = "/usr/lib/galera/libgalera_smm.so"
	if _, err := os.Stat(provider); err != nil {
		Miss(t, "mariadb", err.Error())
	}
	addr := freeAddrs(t, 1)[0]
	return StartMariaDB(t, "--wsrep-on=ON", "--wsrep-provider="+provider, "--wsrep-cluster-address=gcomm://", "--binlog-format=ROW",
		"--wsrep-node-address="+addr, "--wsrep-provider-options=gcache.size=8M;gmcast.listen_addr=tcp://"+addr)
}

// greets returns nil if the server of MySQL's kind at addr sends its greeting.
func greets(addr string) error {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Second))
	head := make([]byte, 5) // of the packet, and the version of the protocol
	if _, err := io.ReadFull(conn, head); err != nil {
		return err
	}
	if head[4] != 10 {
		return errors.New("the server greets with an error")
	}
	return nil
}

// newDatabase readies a server that runs as the user of that name if this process
// is root's: such servers refuse to be.
func newDatabase(t testing.TB, what, user string) *Database {
	t.Helper()
	d := &Database{Addr: freeAddrs(t, 1)[0], t: t, what: what, user: user, dir: tempDir(t), log: new(output)}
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
	cmd.Dir = d.dir // the test's own may be closed to that user
	cmd.Env = append(os.Environ(), "HOME="+d.dir, "LC_ALL=C")
	cmd.Stdout, cmd.Stderr = d.log, d.log
	runAs(cmd, d.user)
	endWithTest(cmd)
	return cmd
}

func (d *Database) run(argv ...string) {
	d.t.Helper()
	if err := d.command(argv...).Run(); err != nil {
		d.t.Fatalf("%s: %v", strings.Join(argv, " "), err)
	}
}

// Start starts the server again after Kill, and waits until it answers. It tries
// more than once: a server that was killed may have left processes behind, which
// are about to notice, and keep the next one out until then.
func (d *Database) Start() {
	d.t.Helper()
	var ended chan error
	poll(d.t, fmt.Sprintf("%s on %s answers", d.what, d.Addr), func() error {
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

// launch starts the process, and tells when it has ended.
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
		cmd.Process.Kill()
		<-gone
	}
	return ended
}

// Kill ends the server at once, as a crash would, and waits for its end.
func (d *Database) Kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.kill != nil {
		d.kill()
	}
}
