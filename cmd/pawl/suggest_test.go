package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/password"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// paste extracts a command from message with the first group of pattern, runs it in bash, and returns
// its output. PAWL_URL names an empty store, so the command must specify its own.
func paste(t *testing.T, message, pattern string) string {
	t.Helper()
	found := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(message)
	if found == nil {
		t.Fatalf("got %q, want a command that matches %s", message, pattern)
	}
	cmd := exec.Command("bash", "-o", "pipefail", "-c", found[1])
	cmd.Env = append(os.Environ(), "PAWL_URL=mem://")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", found[1], err, out)
	}
	return string(out)
}

// says runs pawl with args, and returns its combined output.
func says(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.Command("pawl", args...)
	cmd.Env = append(os.Environ(), "PAWL_URL=mem://")
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Fatal(err)
	}
	return string(out)
}

func TestSuggestionsForABusyLockWorkWhenPasted(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"-rf", "it's a\t$key"} {
		url := fileURL(t)
		says(t, "acquire", "--url", url, "--ttl", "1h", "--", key)
		waiter := startPawl(t, "mem://", "run", "--url", url, "--", key, "--", "true")
		polltest.Until(t, "the advice", func() bool { return strings.Contains(waiter.stderr.String(), "force: ") })
		for message, pattern := range map[string]string{
			waiter.stderr.String():                                         `inspect: (.*) · force`,
			says(t, "force-release", "--url", url, "--", key):              `holder ID that (.*) prints\.`,
			says(t, "force-release", "--url", url, "--id", "x", "--", key): `; see (.*)\. exit`,
		} {
			if got := paste(t, message, pattern); !strings.Contains(got, "is held by") {
				t.Errorf("the command in %q prints %q, want the holder", message, got)
			}
		}
		paste(t, strings.Replace(waiter.stderr.String(), "force-release", "force-release --yes", 1), `· force: (.*)$`)
		if ws := waiter.wait(); ws.ExitStatus() != 0 {
			t.Errorf("got wait status %#x of the waiter, want 0", ws)
		}
		if got := paste(t, strings.Replace(says(t, "once", "--every", "1h", "--url", fileURL(t), "--", key), "COMMAND", "printenv PAWL_LOCK", 1), `command is missing: type (.*)\. exit`); got != key+"\n" {
			t.Errorf("got %q from the suggested command, want the lock %q", got, key)
		}
	}
	if got := paste(t, says(t, "show", "-rf"), `type (.*) \(see`); got != "\"-rf\" is free\n" {
		t.Errorf("got %q, want the lock -rf shown", got)
	}
}

func TestANameWithADashAmongFlagsGetsAHint(t *testing.T) {
	for _, args := range [][]string{{"show", "--url", "mem://", "-rf"}, {"show", "-rf", "--url", "mem://"}} {
		if got := says(t, args...); !strings.Contains(got, "-- before the name") {
			t.Errorf("%q: got %q, want a hint at --", args, got)
		}
	}
}

func TestSuggestionsNameTheStoreWithoutSecrets(t *testing.T) {
	for raw, want := range map[string]string{
		"redis://bob:MARKER@h":                          "redis://bob@h:6379/0",
		"redlock://bob:MARKER@a,b":                      "redlock+redis://bob@a:6379,b:6379/0",
		"nats://MARKER@h":                               "nats://h:4222",
		"postgres://h/db?user=a%3Ab&password=MARKER":    "postgres://a%3Ab@h:5432/db",
		"redis+sentinel://h/m?sentinel_password=MARKER": "redis+sentinel://h:26379/m/0",
		"redis://:MARKER@h:port":                        "URL",
	} {
		p := storeChoice{urls: []string{raw}, settings: &settings{profile: "prod"}, password: password.Source{Command: "echo MARKER"}}
		if got, want := p.suggest("show", "k"), "pawl show k --url "+want+" --profile prod"; got != want {
			t.Errorf("%s: got %s, want %s", raw, got, want)
		}
	}
}

func TestAForeignLockIsForcedByTheIDThatShowPrints(t *testing.T) {
	t.Parallel()
	r := testserver.SharedRedis(t)
	url := "redis://" + r.Addr
	for _, value := range []string{"plain-value", "a 'b'\x1b" + strings.Repeat("c", 200)} {
		key := testserver.Unique()
		r.Do("SET", "lock:"+key, value)
		shown := paste(t, says(t, "force-release", key, "--url", url), `holder ID that (.*) prints\.`)
		paste(t, strings.Replace(shown, "id: ", "pawl force-release --yes "+key+" --url "+url+" --id ", 1), `^  (pawl force-release .*)$`)
		if isHeld(t, url, key) {
			t.Errorf("the lock with the value %q is still held", value)
		}
	}
}

func TestTheDoctorsCommandsWorkWhenPasted(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]func(t *testing.T) string{
		"PostgreSQL": func(t *testing.T) string {
			url, schema := "postgres://postgres@"+testserver.SharedPostgres(t).Addr+"/postgres", testserver.Unique()
			execute(t, "pgx", url, "CREATE SCHEMA "+schema)
			return url + "?sslmode=disable&search_path=" + schema
		},
		"MariaDB": func(t *testing.T) string {
			return "mysql://root@" + testserver.SharedMariaDB(t).Addr + "/" + newMariaDB(t)
		},
		"SQLite": func(t *testing.T) string {
			testserver.Require(t, "sqlite", "sqlite3")
			name := filepath.Join(t.TempDir(), "of others.db")
			execute(t, "sqlite", name, "CREATE TABLE invoice (id INTEGER)")
			return "sqlite://" + name
		},
		"files": func(t *testing.T) string {
			dir := t.TempDir()
			if err := os.Chmod(dir, 0o777); err != nil {
				t.Fatal(err)
			}
			return "file://" + dir
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := store(t)
			report := says(t, "doctor", "--url", url)
			paste(t, report, `failed: for details, run (.*)\. exit`)
			paste(t, report, `^FAIL .*\n +-> (.*)$`)
			if again := says(t, "doctor", "--url", url); strings.Contains(again, "FAIL") {
				t.Errorf("got this report after the command of the first:\n%s\n%s", again, report)
			}
		})
	}
}
