package open_test

import (
	"cmp"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// A freezable is a running store for BenchmarkRecovery.
type freezable struct {
	url      string
	freeze   func(*testing.B) (thaw func())
	attempts int     // the clients' ConcurrentAttempts
	rate     float64 // callers per second; 0 to derive it from the capacity
}

type recoveryRow struct {
	name  string
	start func(*testing.B) freezable
}

// A starter starts servers, and returns their URL. login is empty, or benchLogin.
type starter func(b *testing.B, login string) string

const (
	benchLogin = "app:pw@"
	bcryptOfPW = "$2a$11$yQCGeuR7d6DuaH8xOyzZreQFRLFD90h/GtGiXTs3Q0uDSItSkfTy2"
)

// recoveryRows omits files and memory, which have no server. Kubernetes and S3 always have credentials.
func recoveryRows() (rows []recoveryRow) {
	add := func(name, login string, start starter) {
		rows = append(rows, recoveryRow{name, func(b *testing.B) freezable { return freezable{url: start(b, login), freeze: freezeServers} }})
	}
	both := func(name string, start starter) {
		add(name, "", start)
		add(name+", password", benchLogin, start)
	}
	both("Redis", benchRedis)
	both("Sentinel", benchSentinel)
	both("Cluster", benchCluster)
	both("Redlock", benchRedlock)
	both("etcd", benchEtcd)
	both("ZooKeeper", benchZooKeeper)
	both("NATS", benchNATS)
	both("PostgreSQL", benchPostgres)
	both("MariaDB", benchMariaDB)
	add("Kubernetes", "", func(b *testing.B, _ string) string { return testserver.StartKubernetes(b).StoreURL() })
	add("MinIO", "", func(b *testing.B, _ string) string { return testserver.StartMinIO(b).URL(testserver.MinIOBucket) })
	return append(rows, recoveryRow{"SQLite", benchSQLite}, recoveryRow{"slow S3", benchSlowS3},
		recoveryRow{"slow S3, overloaded", overloadedS3(0)}, recoveryRow{"slow S3, overloaded, 4 attempts", overloadedS3(4)})
}

// freezeServers stops all descendants of this process, because PostgreSQL has one for each connection.
func freezeServers(b *testing.B) (thaw func()) {
	stopped := childrenOf(os.Getpid())
	if len(stopped) == 0 {
		b.Fatal("/proc lists no child process")
	}
	for i := 0; i < len(stopped); i++ {
		_ = syscall.Kill(stopped[i], syscall.SIGSTOP) // it may have exited
		stopped = append(stopped, childrenOf(stopped[i])...)
	}
	return func() {
		for _, pid := range stopped {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
}

func childrenOf(pid int) (children []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have exited
		for word := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(word); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}

func redisWithUser() testserver.RedisOptions {
	return testserver.RedisOptions{Args: strings.Fields("--user app on >pw ~* &* +@all")}
}

func benchRedis(b *testing.B, login string) string {
	return "redis://" + login + testserver.StartRedis(b, redisWithUser()).Addr
}

func benchSentinel(b *testing.B, login string) string {
	s := testserver.StartSentinel(b, testserver.SentinelOptions{Replicas: 1, Steady: true, Server: redisWithUser()})
	return "redis+sentinel://" + login + strings.Join(s.Addrs(), ",") + "/" + s.Name
}

func benchCluster(b *testing.B, login string) string {
	c := testserver.StartCluster(b, testserver.ClusterOptions{Steady: true, Node: redisWithUser()})
	return "redis+cluster://" + login + strings.Join(c.Addrs(), ",")
}

func benchRedlock(b *testing.B, login string) string {
	var hosts []string
	for range 3 {
		hosts = append(hosts, testserver.StartRedis(b, redisWithUser()).Addr)
	}
	return "redlock://" + login + strings.Join(hosts, ",")
}

func benchEtcd(b *testing.B, login string) string {
	addr := testserver.StartEtcd(b, testserver.EtcdOptions{Current: true})[0].Addr
	if login != "" {
		for _, args := range []string{"user add root:pw", "user add app:pw", "user grant-role app root", "auth enable"} {
			out, err := exec.Command(testserver.EtcdProgram(b, "etcdctl", true), strings.Fields(args+" --endpoints "+addr)...).CombinedOutput()
			if err != nil {
				b.Fatalf("etcdctl %s: %v: %s", args, err, out)
			}
		}
	}
	return "etcd://" + login + addr
}

func benchZooKeeper(b *testing.B, login string) string {
	return "zk://" + login + testserver.StartZooKeeper(b, 1)[0].Addr
}

func benchNATS(b *testing.B, login string) string {
	var args []string
	if login != "" {
		args = []string{"-user", "app", "-pass", bcryptOfPW}
	}
	return "nats://" + login + testserver.StartNATS(b, 1, args...)[0].Addr
}

func benchPostgres(b *testing.B, login string) string {
	at := testserver.StartPostgres(b).Addr + "/postgres"
	prepareDatabase(b, sqlstore.PostgreSQL, "pgx", "postgres://postgres@"+at, "CREATE USER app SUPERUSER PASSWORD 'pw'",
		`DO $$ BEGIN EXECUTE format('COPY (VALUES (%L), (%L)) TO %L', 'host all postgres all trust', 'host all app all scram-sha-256',
			current_setting('hba_file')); PERFORM pg_reload_conf(); END $$`)
	return "postgres://" + cmp.Or(login, "postgres@") + at
}

func benchMariaDB(b *testing.B, login string) string {
	addr := testserver.StartMariaDB(b, "--skip-grant-tables=0").Addr
	prepareDatabase(b, sqlstore.MySQL, "mysql", "root@tcp("+addr+")/test", "GRANT ALL ON test.* TO app@'127.0.0.1' IDENTIFIED BY 'pw'")
	return "mysql://" + cmp.Or(login, "root@") + addr + "/test"
}

// SQLite freezes while another connection holds its write lock.
func benchSQLite(b *testing.B) freezable {
	path := testserver.SQLiteFile(b)
	db := prepareDatabase(b, sqlstore.SQLite, "sqlite", "file:"+path+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	return freezable{url: "sqlite://" + path, freeze: func(b *testing.B) func() {
		tx, err := db.Begin()
		noError(b, err)
		return func() { noError(b, tx.Rollback()) }
	}}
}

func prepareDatabase(b *testing.B, d sqlstore.Dialect, driver, source string, statements ...string) *sql.DB {
	db, err := sql.Open(driver, source)
	noError(b, err)
	b.Cleanup(func() { db.Close() })
	noError(b, sqlstore.Migrate(b.Context(), db, d))
	for _, statement := range statements {
		_, err := db.Exec(statement)
		noError(b, err)
	}
	return db
}

// overloadedS3 keeps 1,000 callers waiting. Few can be served, so its rows are about lost leases.
func overloadedS3(attempts int) func(*testing.B) freezable {
	return func(b *testing.B) freezable {
		store := benchSlowS3(b)
		store.rate, store.attempts = 1000/callerDeadline.Seconds(), attempts
		return store
	}
}

// benchSlowS3 is a mock that serves at most 83 requests a second, including those that their clients
// have abandoned.
func benchSlowS3(b *testing.B) freezable {
	var busy sync.Mutex
	objects := new(s3test.Server)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		busy.Lock()
		if b.Context().Err() == nil {
			time.Sleep(12 * time.Millisecond)
		}
		busy.Unlock()
		objects.ServeHTTP(w, r)
	}))
	b.Cleanup(server.Close)
	return freezable{url: "s3://locks?endpoint=" + server.URL, freeze: func(*testing.B) func() {
		busy.Lock()
		return busy.Unlock
	}}
}
