package open_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/database"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/internal/textfile"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

func TestAPastedURLMeansTheSameAsACleanOne(t *testing.T) {
	for pasted, clean := range map[string]string{
		"file:///dir\r":                                           "file:///dir",
		"\ufeff 'sqlite3:///a.db'\n":                              "sqlite:///a.db",
		`"valkeys://:p@h/1/"`:                                     "rediss://:p@h/1",
		"redis+sentinel://s1, s2/m":                               "redis+sentinel://s1,s2/m",
		"redis://h?ssl_cert_reqs=CERT_NONE&ssl=True":              "rediss://h?insecure=true",
		"redis://h?db=2&prefix=lock:&decode_responses=True&":      "redis://h/2",
		"nats://u:p@n1:1, nats://u:p@n2:2":                        "nats://u:p@n1:1,n2:2",
		"postgresql+psycopg://u:p@h/d?keepalives=1&schema=public": "postgres://u:p@h/d?search_path=public",
		"jdbc:postgresql://h/d?user=u&password=p&currentSchema=a": "postgres://u:p@h/d?search_path=a",
		"u:p/%41@?@tcp(h:7)/d?charset=utf8mb4&tls=skip-verify":    "mysql://u:p%2F%2541%40%3F@h:7/d?ssl-mode=REQUIRED",
		"etcd:p@tcp(h)/d":                                         "mysql://etcd:p@h/d",
		"mysql://u:%41@tcp(h)/d":                                  "mysql://u:A@h/d",
		"jdbc:mariadb://h/d?useSSL=true":                          "mysql://h/d?ssl-mode=required",
	} {
		got, err := open.Parse(pasted)
		want, err2 := open.Parse(clean)
		if err != nil || err2 != nil || got.String() != want.String() || !reflect.DeepEqual(partsOf(got), partsOf(want)) {
			t.Errorf("%q: got %v, %v, want %v, %v", pasted, got, err, want, err2)
		}
	}
}

func TestARefusalSaysWhatToType(t *testing.T) {
	for raw, want := range map[string]string{
		"cache:6379":                              "write redis:// before the host",
		"cache:6380":                              "is one of file, redis, rediss",
		"MARKER@db:5432":                          "write postgres://",
		"$MARKER":                                 "nothing has expanded",
		"s3://locks?endpoint_url=x":               "explains endpoint, region",
		"kubernetes://jobs?contxt=x":              "context",
		"/var/lib/pawl":                           "file:///dir",
		"redis://h?colour=MARKER":                 `"colour"`,
		"redis://h?ssl_cert_reqs=none":            "write rediss://",
		"rediss://h?ssl=false":                    "contradicts",
		"redis://h?pool_size=-1":                  `"pool_size"`,
		"redis://h/1?db=2":                        "different databases",
		"redis://h?password=a@MARKER":             "%40",
		"mysql://h/d?password=a&MARKER=b":         "%26",
		"mysql://h/d?tls=custom":                  "verify_identity",
		"mysql://h/d?tls=true&useSSL=false":       "contradicts",
		"postgres://h/d?ssl=true&sslmode=disable": "contradict",
		"sqlite:///a.db?mode=mem":                 "remove them",
		"file:///" + strings.Repeat("a", 64<<10):  "64 KiB",
	} {
		if _, err := open.Parse(raw); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%.50q: got %v, want %s, and no password", raw, err, want)
		}
	}
}

func TestParametersReachGoRedis(t *testing.T) {
	u, err := open.Parse("redis://127.0.0.1:1/3?dial_timeout=3s&pool_size=10&protocol=2")
	if err != nil {
		t.Fatal(err)
	}
	c, err := opening.Client[goredis.UniversalClient](adapter.Opener(), u)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if o := c.(*goredis.Client).Options(); o.DB != 3 || o.DialTimeout != 3*time.Second || o.PoolSize != 10 || o.Protocol != 2 {
		t.Errorf("got %+v, want what %v says", o, u)
	}
}

func TestLargeFilesAreRefused(t *testing.T) {
	name := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(name, make([]byte, textfile.MaxPEM+1), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGPASSFILE", name)
	for _, raw := range []string{"rediss://H?ca=F", "etcds://H?cert=F&key=F", "zks://H?ca=F", "nats://H?creds=F", "mysql://H/d?ssl-ca=F", "postgres://H/d?sslrootcert=F&passfile=/none", "postgres://H/d"} {
		u, err := open.Parse(strings.NewReplacer("H", "127.0.0.1:1", "F", name).Replace(raw))
		if err == nil {
			_, err = u.Open()
		}
		if err == nil || !strings.Contains(err.Error(), "4 MiB") {
			t.Errorf("%s: got %v, want the limit", raw, err)
		}
	}
}

func TestLargeFilesOfCloudLibrariesAreRefused(t *testing.T) {
	dir := t.TempDir()
	save := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	refused := func(t *testing.T, raw, want string) {
		u, err := open.Parse(raw)
		if err == nil {
			_, err = u.Open()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
	large := save("large", strings.Repeat("\n", textfile.MaxPEM+1))
	refused(t, "postgres://127.0.0.1:1/d?sslmode=verify-full&sslrootcert=/dev/zero", "is a device")

	const s3 = "s3://locks?endpoint=http://127.0.0.1:1&region=us-east-1"
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	for _, variable := range []string{"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CA_BUNDLE", "AWS_WEB_IDENTITY_TOKEN_FILE"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, large)
			refused(t, s3, "4 MiB")
		})
	}
	t.Setenv("AWS_CONFIG_FILE", save("config", "[default]\nca_bundle = "+large))
	refused(t, s3, "4 MiB")

	const kubeconfig = `{"current-context": "t", "contexts": [{"name": "t", "context": {"cluster": "t", "user": "t"}}],
		"clusters": [{"name": "t", "cluster": {"server": "https://127.0.0.1:1" %s}}], "users": [{"name": "t", "user": {%s}}]}`
	for i, files := range [][2]string{
		{`, "certificate-authority": "large"`, ""}, {"", `"tokenFile": "large"`}, {"", `"client-certificate": "large"`}, {"", `"client-key": "large"`},
	} {
		refused(t, "kubernetes://jobs?kubeconfig="+save(fmt.Sprint("kubeconfig", i), fmt.Sprintf(kubeconfig, files[0], files[1])), "4 MiB")
	}
}

func TestMySQLKeepsItsModeOfTLS(t *testing.T) {
	t.Parallel()
	certs, others := testserver.NewCertificates(t), testserver.NewCertificates(t)
	// If the test runs as root, the server runs as another user, who must be able to read these files.
	if err := errors.Join(os.Chmod(filepath.Dir(certs.ServerKey), 0o755), os.Chmod(certs.ServerKey, 0o644), os.Chmod(certs.ServerCert, 0o644)); err != nil {
		t.Fatal(err)
	}
	plain := testserver.StartMariaDB(t, "--skip-ssl").Addr + "/test?"
	secure := testserver.StartMariaDB(t, "--ssl", "--ssl-cert="+certs.ServerCert, "--ssl-key="+certs.ServerKey).Addr + "/test?"
	for raw, want := range map[string]string{
		plain: "plain", plain + "ssl-mode=REQUIRED": "refused", plain + "ca=" + certs.CA: "refused",
		secure: "TLS", secure + "tls=false": "plain", secure + "ssl-mode=REQUIRED": "TLS", secure + "tls=true": "refused",
		secure + "ca=" + certs.CA: "TLS", secure + "ssl-mode=VERIFY_CA&ca=" + certs.CA: "TLS", secure + "ssl-mode=VERIFY_CA&ca=" + others.CA: "refused",
	} {
		u, err := open.Parse("mysql://root@" + raw)
		if err != nil {
			t.Fatal(err)
		}
		db, _, err := database.Dial(u)
		if err != nil {
			t.Fatal(err)
		}
		got, cipher := "TLS", ""
		if err = db.QueryRowContext(t.Context(), "SHOW STATUS LIKE 'Ssl_cipher'").Scan(new(string), &cipher); err != nil {
			got = "refused"
		} else if cipher == "" {
			got = "plain"
		}
		db.Close()
		if got != want {
			t.Errorf("%s: got %s (%v), want %s", raw, got, err, want)
		}
	}
	ask := func(raw, query string) (answer string) {
		u, err := open.Parse(raw)
		if err != nil {
			t.Fatal(err)
		}
		db, _, err := database.Dial(u)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		if err := db.QueryRowContext(t.Context(), query).Scan(&answer); err != nil {
			t.Fatalf("%s: %v", raw, err)
		}
		return answer
	}
	socket := ask("mysql://root@"+plain, "SELECT @@socket")
	if got := ask("mysql://root@"+secure+"socket="+socket, "SELECT @@socket"); got != socket {
		t.Errorf("got the server of %s, want that of the socket %s", got, socket)
	}
}

func TestSQLiteOfAnApplicationKeepsItsJournal(t *testing.T) {
	name := filepath.Join(t.TempDir(), "app.db")
	app, err := sql.Open("sqlite", name)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	if _, err := app.ExecContext(t.Context(), "CREATE TABLE invoice (id INTEGER)"); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{name: "delete", name + ".new": "wal"} {
		u, err := open.Parse("sqlite://" + name)
		if err != nil {
			t.Fatal(err)
		}
		db, _, err := database.Dial(u)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		if err := db.QueryRowContext(t.Context(), "PRAGMA journal_mode").Scan(&got); err != nil || got != want {
			t.Errorf("%s: got %s, %v, want %s", name, got, err, want)
		}
		db.Close()
	}
}
