package main

import (
	"database/sql"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// tlsDatabases are servers whose certificate has only the name localhost.
type tlsDatabases struct {
	certs           *testserver.Certificates
	postgres, mysql *sql.DB
	expand          *strings.Replacer // fills in the ports and files of a URL
}

func startTLSDatabases(t *testing.T) *tlsDatabases {
	t.Helper()
	certs := testserver.NewCertificatesWithoutIP(t)
	// Under root the servers run as other users.
	if err := errors.Join(os.Chmod(filepath.Dir(certs.ServerKey), 0o755), os.Chmod(certs.ServerKey, 0o644), os.Chmod(certs.ServerCert, 0o644)); err != nil {
		t.Fatal(err)
	}
	open := func(driver, source string) *sql.DB {
		db, err := sql.Open(driver, source)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		return db
	}
	d := &tlsDatabases{certs: certs}

	postgres := testserver.StartPostgres(t).Addr
	d.postgres = open("pgx", "postgres://postgres@"+postgres+"/postgres?sslmode=disable")
	for _, statement := range []string{
		"COPY (SELECT WHERE false) TO PROGRAM 'install -m 600 " + certs.ServerKey + " server.key'", // the server must own its key
		"ALTER SYSTEM SET ssl_cert_file = '" + certs.ServerCert + "'",
		"ALTER SYSTEM SET ssl = on",
		"SELECT pg_reload_conf()",
	} {
		if _, err := d.postgres.Exec(statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	polltest.UntilNil(t, "PostgreSQL offers TLS", open("pgx", "postgres://postgres@"+postgres+"/postgres?sslmode=require").Ping)

	mysql := testserver.StartMariaDB(t, "--ssl", "--ssl-cert="+certs.ServerCert, "--ssl-key="+certs.ServerKey).Addr
	d.mysql = open("mysql", "root@tcp("+mysql+")/test")
	var socket string
	if err := d.mysql.QueryRow("SELECT @@socket").Scan(&socket); err != nil {
		t.Fatal(err)
	}

	_, postgresPort, _ := net.SplitHostPort(postgres)
	_, mysqlPort, _ := net.SplitHostPort(mysql)
	d.expand = strings.NewReplacer("$PG", postgresPort, "$MY", mysqlPort, "$CA", certs.CA, "$SOCKET", socket)
	return d
}

// run runs a command for which the servers' authority is one of the system's.
func (d *tlsDatabases) run(t *testing.T, url string, argv ...string) (code int, output string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "PAWL_URL="+d.expand.Replace(url), "SSL_CERT_FILE="+d.certs.CA, "HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

func TestVerifyCAChecksTheHostNameUnlessThereIsACAFile(t *testing.T) {
	t.Parallel()
	d := startTLSDatabases(t)
	if err := errors.Join(sqlstore.Migrate(t.Context(), d.postgres, sqlstore.PostgreSQL), sqlstore.Migrate(t.Context(), d.mysql, sqlstore.MySQL)); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ name, url string }{
		{"PostgreSQL by its name", "postgres://postgres@localhost:$PG/postgres?sslmode=verify-ca"},
		{"PostgreSQL with a CA file", "postgres://postgres@127.0.0.1:$PG/postgres?sslmode=verify-ca&sslrootcert=$CA"},
		{"PostgreSQL without verification", "postgres://postgres@127.0.0.1:$PG/postgres?sslmode=require"},
		{"MySQL by its name", "mysql://root@localhost:$MY/test?ssl-mode=verify_ca"},
		{"MySQL with a CA file", "mysql://root@127.0.0.1:$MY/test?ssl-mode=verify_ca&ca=$CA"},
		{"MySQL without verification", "mysql://root@127.0.0.1:$MY/test?ssl-mode=required"},
		{"MySQL on a Unix socket", "mysql://root@127.0.0.1:$MY/test?ssl-mode=verify_ca&socket=$SOCKET"},
	} {
		t.Run("accepts "+c.name, func(t *testing.T) {
			if code, out := d.run(t, c.url, "pawl", "run", "--wait", "1m", "k", "--", "true"); code != 0 {
				t.Errorf("got exit code %d and %q, want 0", code, out)
			}
		})
	}

	for _, c := range []struct{ name, url, advice string }{
		{"PostgreSQL", "postgres://postgres@127.0.0.1:$PG/postgres?sslmode=verify-ca", "add sslrootcert=FILE"},
		{"PostgreSQL from JDBC", "jdbc:postgresql://127.0.0.1:$PG/postgres?user=postgres&sslmode=verify-ca", "add sslrootcert=FILE"},
		{"MySQL", "mysql://root@127.0.0.1:$MY/test?ssl-mode=verify_ca", "add ca=FILE"},
		{"MySQL from JDBC", "jdbc:mysql://127.0.0.1:$MY/test?user=root&verifyServerCertificate=true", "add ca=FILE"},
	} {
		t.Run("rejects the address of "+c.name, func(t *testing.T) {
			for _, command := range []string{"pawl run --wait 1m k -- true", "pawl doctor"} {
				code, out := d.run(t, c.url, strings.Fields(command)...)
				if code != exitConfig || !strings.Contains(out, c.advice) {
					t.Errorf("%s: got exit code %d and %q, want %d and %q", command, code, out, exitConfig, c.advice)
				}
			}
		})
	}
}

func TestTheDoctorsClientCommandVerifiesAsTheURLDoes(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "postgres", "psql")
	testserver.Require(t, "mariadb", "mysql")
	d := startTLSDatabases(t)

	for _, c := range []struct {
		name, url  string
		checksName bool
	}{
		{"PostgreSQL with ca", "postgres://postgres@localhost:$PG/postgres?ca=$CA", true},
		{"JDBC's ssl with a CA file", "jdbc:postgresql://localhost:$PG/postgres?user=postgres&ssl=true&sslrootcert=$CA", true},
		{"JDBC's ssl without a CA file", "jdbc:postgresql://localhost:$PG/postgres?user=postgres&ssl=true", false},
		{"MySQL with ca", "mysql://root@localhost:$MY/test?ca=$CA", true},
		{"MySQL with the system's authorities", "mysql://root@localhost:$MY/test?ssl-mode=verify_identity", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, report := d.run(t, c.url, "pawl", "doctor")
			client := regexp.MustCompile(`pawl sql --dialect \w+ \| (.*)`).FindStringSubmatch(report)
			if client == nil {
				t.Fatalf("got %q, want a command that creates the tables", report)
			}

			command := "echo 'SELECT 1' | " + client[1]
			if code, out := d.run(t, c.url, "sh", "-c", command); code != 0 {
				t.Errorf("%s: got exit code %d and %q, want 0", command, code, out)
			}

			command = strings.Replace(command, "-h localhost", "-h 127.0.0.1", 1)
			if code, out := d.run(t, c.url, "sh", "-c", command); (code != 0) != c.checksName {
				t.Errorf("%s: got exit code %d and %q, want a failure: %t", command, code, out, c.checksName)
			}
		})
	}
}
