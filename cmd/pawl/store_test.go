package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	redisclient "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/s3/awsconfig"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
	"github.com/pawlock/pawl/storeurl"
	"github.com/pawlock/pawl/zookeeper"
)

func TestGoAndTheProgramExcludeEachOtherFromOneURL(t *testing.T) {
	t.Parallel()
	redis := func(t *testing.T) string { return testserver.StartRedis(t, testserver.RedisOptions{}).Addr }
	for name, test := range map[string]struct {
		opener storeurl.Opener
		start  func(*testing.T) string
	}{
		"file":  {file.Opener(), fileURL},
		"redis": {goredis.Opener(), func(t *testing.T) string { return "valkey://" + redis(t) + "/2?prefix=app:&protocol=2" }},
		"redlock": {goredis.Opener(), func(t *testing.T) string {
			return "redlock://" + redis(t) + ", " + redis(t) + ", " + redis(t) + "?prefix=app:"
		}},
		"etcd":       {etcd.Opener(), etcdURL},
		"zookeeper":  {zookeeper.Opener(), zooKeeperURL},
		"nats":       {nats.Opener(), func(t *testing.T) string { return "nats://" + testserver.SharedNATS(t).Addr }},
		"s3":         {awsconfig.Opener(), s3URL},
		"sqlite":     {sqlstore.SQLiteOpener(), func(t *testing.T) string { return "sqlite://" + t.TempDir() + "/locks.db" }},
		"kubernetes": {kubeconfig.Opener(), kubernetesURL},
		"postgres": {pgnotify.Opener(), func(t *testing.T) string {
			host, port, _ := strings.Cut(testserver.SharedPostgres(t).Addr, ":")
			url := "host=" + host + " port=" + port + " user=postgres dbname=" + newPostgres(t) + " sslmode=disable"
			createTables(t, sqlstore.PostgreSQL, "pgx", url)
			return url + " keepalives=1 channel_binding=prefer gssencmode=disable options='-c search_path=public'"
		}},
		"mysql": {sqlstore.MySQLOpener(mysql.RegisterTLSConfig), func(t *testing.T) string {
			dsn := "root@tcp(" + testserver.SharedMariaDB(t).Addr + ")/" + newMariaDB(t) + "?charset=utf8mb4"
			createTables(t, sqlstore.MySQL, "mysql", dsn)
			return dsn
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := test.start(t)
			backend, err := storeurl.Open(url+"\r\n", test.opener)
			if err != nil {
				t.Fatal(err)
			}
			excludeEachOther(t, backend, url)
		})
	}
}

func kubernetesURL(t *testing.T) string { return testserver.SharedKubernetes(t).StoreURL() }

func TestTheProgramFollowsAPrefix(t *testing.T) {
	t.Parallel()
	addr := testserver.StartRedis(t, testserver.RedisOptions{}).Addr
	rdb := redisclient.NewClient(&redisclient.Options{Addr: addr})
	defer rdb.Close()
	backend, err := redis.New(goredis.NewNode(rdb), &redis.Options{Prefix: "app:"})
	if err != nil {
		t.Fatal(err)
	}
	excludeEachOther(t, backend, "redis://"+addr+"?prefix=app:")
}

func excludeEachOther(t *testing.T, backend driver.Backend, url string) {
	t.Helper()
	defer backend.Close()
	client, err := pawl.New(backend, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*hung)
	defer cancel()
	lease, err := client.Mutex("job").Acquire(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if code, out := ask(t, url, "run", "--no-wait", "-E", "42", "job", "--", "true"); code != 42 {
		t.Errorf("while Go holds the lock: got %d, want 42: %s", code, out)
	}
	if err := lease.Release(ctx); err != nil {
		t.Fatal(err)
	}

	name := filepath.Join(t.TempDir(), "fence")
	run := startPawl(t, url, "run", "job", "-c", `echo $PAWL_FENCE >"$1"; while test -e "$1"; do sleep 0.05; done`, name)
	polltest.Until(t, "the command", func() bool { return len(proctest.Words(t, name)) == 1 })
	fence, _ := strconv.ParseUint(proctest.Words(t, name)[0], 10, 64)
	if _, err := client.Mutex("job").TryAcquire(ctx); !errors.Is(err, pawl.ErrHeld) {
		t.Fatalf("while the program holds the lock: got %v, want ErrHeld", err)
	}
	if err := os.Remove(name); err != nil {
		t.Fatal(err)
	}
	next, err := client.Mutex("job").Acquire(ctx)
	if code := run.wait().ExitStatus(); err != nil || code != 0 {
		t.Fatalf("after the command: got %v and exit code %d, want the lock and 0", err, code)
	}
	if before, after := lease.Token().Number, next.Token().Number; before >= fence || fence >= after {
		t.Errorf("got the tokens %d, %d and %d, want them to rise", before, fence, after)
	}
}

// takeFirstLock takes the first lock in a new store, which can take longer than the CLI waits for a
// first response.
func takeFirstLock(t *testing.T, url string, opener storeurl.Opener) {
	t.Helper()
	backend, err := storeurl.Open(url, opener)
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	client, err := pawl.New(backend, &pawl.Options{Wait: hung})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Mutex(testserver.Unique()).Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestRequireQuorumCountsTheReplicasOfTheBucket(t *testing.T) {
	t.Parallel()
	for servers, want := range map[int]int{1: exitConfig, 3: 0} {
		url := "nats://" + testserver.StartNATS(t, servers)[0].Addr + "?replicas="
		takeFirstLock(t, url+strconv.Itoa(servers), nats.Opener()) // creates the bucket
		if code, out := ask(t, url+"3", "run", "--require", "quorum", "job", "--", "true"); code != want {
			t.Errorf("%d replicas: got %d, want %d: %s", servers, code, want, out)
		}
	}
}

func TestOpenDropsTheNewlineAfterAPassword(t *testing.T) {
	for _, name := range open.Secrets() {
		t.Setenv(name, name+"\r\n")
	}
	var u *storeurl.URL
	opener := goredis.Opener()
	opener.Open = func(got *storeurl.URL) (driver.Backend, error) {
		u = got
		return nil, nil
	}
	if _, err := storeurl.Open("redis+sentinel://127.0.0.1/m", opener); err != nil {
		t.Fatal(err)
	}
	if u.Password != "PAWL_PASSWORD" || u.Get("sentinel_password") != "PAWL_SENTINEL_PASSWORD" {
		t.Errorf("got %q and %q, want the variables without the end of the line", u.Password, u.Query)
	}
}

func TestTheDoctorWarnsOfRedis6(t *testing.T) {
	t.Parallel()
	url := "redis://" + testserver.StartRedis(t, testserver.RedisOptions{Version: "6.2"}).Addr + "?quarantine=off"
	code, out := ask(t, url, "doctor", "--probe")
	if code != 0 || !strings.Contains(out, "WARN     REDIS-VERSION") {
		t.Errorf("got %d, want 0 and a warning: %s", code, out)
	}
	if !strings.Contains(out, "-> CONFIG SET appendonly yes, then CONFIG SET appendfsync always (") {
		t.Errorf("got %s, want one setting in each CONFIG SET, because Redis 6 rejects several", out)
	}
}
