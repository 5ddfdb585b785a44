package main

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// A rented store has users whose passwords change.
type rented struct {
	admin string                                    // a URL that needs no password
	url   string                                    // with %s for the user
	set   func(t *testing.T, user, password string) // also closes the connections of the user
}

func rentedRedis(t *testing.T) rented {
	server, url := startRedis(t)
	return rented{url, "redis://%s@" + server.Addr, func(t *testing.T, user, password string) {
		server.Do("ACL", "SETUSER", user, "on", "~*", "&*", "+@all", "resetpass", ">"+password)
		server.Do("CLIENT", "KILL", "USER", user)
	}}
}

// postgresWithPasswords starts a server with the tables. Only the URL admin needs no password.
func postgresWithPasswords(t *testing.T) (server *testserver.Database, admin string) {
	server = testserver.StartPostgres(t)
	at := server.Addr + "/postgres"
	admin = "postgres://postgres@" + at
	createTables(t, sqlstore.PostgreSQL, "pgx", admin)
	// The method md5 uses SCRAM, unless a password is stored as MD5.
	execute(t, "pgx", admin, `DO $$ BEGIN EXECUTE format('COPY (VALUES (%L), (%L)) TO %L',
		'host all,replication postgres all trust', 'host all all all md5', current_setting('hba_file')); PERFORM pg_reload_conf(); END $$`)
	polltest.Until(t, "the new pg_hba.conf", func() bool {
		db, _ := sql.Open("pgx", "postgres://nobody:x@"+at)
		defer db.Close()
		var state interface{ SQLState() string }
		return errors.As(db.Ping(), &state) && state.SQLState() == "28P01"
	})
	return server, admin
}

func TestADenialNamesPGPASSWORDOnlyIfItWasUsed(t *testing.T) {
	t.Parallel()
	server, _ := postgresWithPasswords(t)
	for variable, want := range map[string]bool{"PGPASSWORD=MARKER": true, "PAWL_PASSWORD=MARKER": false, "PGPASSWORD=": false} {
		cmd := exec.Command("pawl", "run", "k", "true")
		cmd.Env = append(os.Environ(), "PAWL_URL=postgres://nobody@"+server.Addr+"/postgres", "PGPASSWORD=MARKER", variable)
		out, _ := cmd.CombinedOutput()
		named := strings.Contains(string(out), " The password comes from PGPASSWORD.")
		if cmd.ProcessState.ExitCode() != 77 || named != want || strings.Contains(string(out), "MARKER") {
			t.Errorf("%s: got %q, want a denial without the password; that it names PGPASSWORD: %t", variable, out, want)
		}
	}
}

func TestTheDoctorReportsAWrongPasswordAsADenial(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) rented{"PostgreSQL": rentedPostgres, "MariaDB": rentedMariaDB} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := start(t)
			store.set(t, "ann", "old")
			doctor := startCommand(t, fmt.Sprintf(store.url, "ann:wrong"), exec.Command("pawl", "doctor"))
			code := doctor.wait().ExitStatus()
			out := doctor.stderr.String()
			if code != exitDenied || !strings.Contains(out, "pawl: cannot use ") {
				t.Errorf("got exit %d and %q, want 77 and \"cannot use\"", code, out)
			}
		})
	}
}

func rentedPostgres(t *testing.T) rented {
	server, admin := postgresWithPasswords(t)
	return rented{admin, "postgres://%s@" + server.Addr + "/postgres", func(t *testing.T, user, password string) {
		verb := map[string]string{"old": "CREATE", "new": "ALTER"}[password]
		execute(t, "pgx", admin, verb+" USER "+user+" SUPERUSER PASSWORD '"+password+"'")
		execute(t, "pgx", admin, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '"+user+"'")
	}}
}

func rentedMariaDB(t *testing.T) rented {
	addr, name := testserver.StartMariaDB(t, "--skip-grant-tables=0").Addr, "test"
	dsn := "root@tcp(" + addr + ")/" + name
	createTables(t, sqlstore.MySQL, "mysql", dsn)
	return rented{"mysql://root@" + addr + "/" + name, "mysql://%s@" + addr + "/" + name, func(t *testing.T, user, password string) {
		execute(t, "mysql", dsn, "GRANT ALL ON "+name+".* TO "+user+"@'127.0.0.1' IDENTIFIED BY '"+password+"'")
		execute(t, "mysql", dsn, "KILL USER "+user)
	}}
}

func TestAHolderAndAStandbyOutlastAChangedPassword(t *testing.T) {
	t.Parallel()
	const (
		command = `PAWL_PASSWORD_COMMAND="cat pawl.password"`
		file    = `PAWL_PASSWORD_FILE=pawl.password`
		systemd = `CREDENTIALS_DIRECTORY=$PWD`
	)
	for name, c := range map[string]struct {
		start   func(*testing.T) rented
		sources []string
	}{
		"Redis":      {rentedRedis, []string{command, systemd}},
		"PostgreSQL": {rentedPostgres, []string{command, file, `PGPASSFILE=pgpass`}},
		"MariaDB":    {rentedMariaDB, []string{command, file}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := c.start(t)
			for _, source := range c.sources {
				t.Run(source, func(t *testing.T) {
					t.Parallel()
					changePassword(t, store, source)
				})
			}
		})
	}
}

func changePassword(t *testing.T, store rented, source string) {
	dir, user := t.TempDir(), testserver.Unique()
	write := func(name, text string) {
		next := filepath.Join(dir, "next")
		if err := errors.Join(os.WriteFile(next, []byte(text+"\n"), 0o600), os.Rename(next, filepath.Join(dir, name))); err != nil {
			t.Fatal(err)
		}
	}
	set := func(password string) {
		store.set(t, user, password)
		write("pawl.password", password)
		write("pgpass", "*:*:*:"+user+":"+password)
	}
	start := func(job string) *pawlRun {
		cmd := exec.Command("sh", "-c", source+` exec pawl run "$0" -- sh -c "$1" "$0"`, user, job)
		cmd.Dir = dir
		return startCommand(t, fmt.Sprintf(store.url, user), cmd)
	}
	set("old")
	holder := start(`echo yes >began; until [ -e changed ]; do sleep 0.2; done`)
	polltest.Until(t, "the job", func() bool { return len(proctest.Words(t, filepath.Join(dir, "began"))) > 0 })
	standby := start("true")
	polltest.Until(t, "the standby", func() bool { return standby.stderr.String() != "" })
	awaitWaiter(t, store.admin, user)
	set("new")
	write("changed", "")
	if ws := holder.wait(); ws.ExitStatus() != 0 || strings.Contains(holder.stderr.String(), "releas") {
		t.Errorf("the holder: got wait status %#x, want 0 and no trouble with the release", ws)
	}
	if ws := standby.wait(); ws.ExitStatus() != 0 {
		t.Errorf("the standby: got wait status %#x, want 0", ws)
	}
}

func TestALoginThatFIPSForbidsIsRefusedByName(t *testing.T) {
	t.Parallel()
	postgres, maria := rentedPostgres(t), rentedMariaDB(t)
	postgres.set(t, "scram", "old")
	maria.set(t, "native", "old")
	execute(t, "pgx", postgres.admin, "SET password_encryption = md5; CREATE USER weak SUPERUSER PASSWORD 'old'")
	scram, weak := fmt.Sprintf(postgres.url, "scram:old"), fmt.Sprintf(postgres.url, "weak:old")
	for url, refusal := range map[string]string{
		scram: "",
		scram + "?require_auth=md5,scram-sha-256": "",
		scram + "?require_auth=!md5":              "",
		weak:                                      "md5 authentication",
		weak + "?require_auth=md5":                "md5 authentication",
		weak + "?require_auth=!none":              "md5 authentication",
		maria.admin:                               "",
		fmt.Sprintf(maria.url, "native:old"):      "mysql_native_password, which uses SHA-1",
	} {
		r := startCommand(t, url, exec.Command("sh", "-c", "GODEBUG=fips140=only exec pawl run k -- true"))
		switch code := r.wait().ExitStatus(); {
		case refusal == "" && code != 0:
			t.Errorf("%s: got exit %d, want 0", url, code)
		case refusal != "" && (code != exitConfig || !strings.Contains(r.stderr.String(), "fips140=only forbids "+refusal)):
			t.Errorf("%s: got exit %d, want 78 for %s", url, code, refusal)
		}
	}
}
