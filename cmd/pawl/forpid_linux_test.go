package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

func TestAScriptThatDiesDuringTheWaitGetsNoLock(t *testing.T) {
	t.Parallel()
	url, file := fileURL(t), filepath.Join(t.TempDir(), "handle")
	ask(t, url, "acquire", "k", "--ttl", "1h", "--handle-file", file)
	script := exec.Command("sleep", "600")
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	defer script.Wait() // only at the end, so that the script stays a zombie
	defer script.Process.Kill()
	pid := strconv.Itoa(script.Process.Pid)
	waiter := startPawl(t, url, "acquire", "k", "--ttl", "1h", "--for-pid", pid)
	awaitWaiter(t, url, "k")

	_ = script.Process.Kill()
	polltest.Until(t, "the end of the script", func() bool { return state(pid) == "Z" })
	ask(t, url, "release", "k", "--handle-file", file)

	if ws := waiter.wait(); ws.ExitStatus() != exitInternal || !strings.Contains(waiter.stderr.String(), "process "+pid+" has exited") {
		t.Errorf("got wait status %#x, want exit status %d and the reason", ws, exitInternal)
	}
	if isHeld(t, url, "k") {
		t.Error("got a held lock, want it released")
	}
}

func TestTheRenewerGetsAPasswordThatCanBeReadOnlyOnce(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "sesame"}})
	for _, test := range []struct{ name, script string }{
		{"pipe on standard input", `echo sesame | acquire /dev/stdin`},
		{"file on standard input", `acquire /dev/stdin <password`},
		{"link to standard input", `ln -s /dev/stdin link; acquire link <password`},
		{"file on another descriptor", `acquire /dev/fd/3 3<password`},
		{"link to another descriptor", `ln -s /dev/fd/5 link; acquire link 5<password`},
		{"descriptor in /proc", `acquire /proc/self/fd/7 7<password`},
		{"process substitution", `acquire <(echo sesame)`},
		{"named pipe", `mkfifo pipe; echo sesame >pipe & acquire pipe`},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("bash", "-c", `acquire() { pawl acquire "$0" --ttl 1h --for-pid $$ --password-file "$1"; }; `+test.script+"; exit", test.name)
			cmd.Dir = t.TempDir()
			if err := os.WriteFile(filepath.Join(cmd.Dir, "password"), []byte("sesame\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if ws := startCommand(t, "redis://"+server.Addr, cmd).wait(); ws != 0 {
				t.Fatalf("got wait status %#x, want 0", ws)
			}
			polltest.Until(t, "the renewer's release", func() bool {
				return strings.Contains(shownBy("redis://:sesame@"+server.Addr, test.name), " is free")
			})
		})
	}
}

func TestTheRenewerRereadsAPasswordFileThatIsAlsoStandardInput(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	password := filepath.Join(t.TempDir(), "password")
	setPassword := func(text string) {
		if err := os.WriteFile(password, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		server.Do("ACL", "SETUSER", "app", "on", "resetpass", ">"+text, "~*", "&*", "+@all")
		server.Do("CLIENT", "KILL", "USER", "app")
	}
	setPassword("first")
	script := exec.Command("sleep", "600")
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	defer script.Wait()
	defer script.Process.Kill()
	acquire := exec.Command("sh", "-c", `pawl acquire k --ttl 1h --for-pid "$0" --password-file "$1" <"$1"`, strconv.Itoa(script.Process.Pid), password)
	if ws := startCommand(t, "redis://app@"+server.Addr, acquire).wait(); ws != 0 {
		t.Fatalf("got wait status %#x, want 0", ws)
	}

	setPassword("second")
	_ = script.Process.Kill()

	polltest.Until(t, "the renewer's release", func() bool { return strings.Contains(shownBy("redis://"+server.Addr, "k"), " is free") })
}

func TestTheRenewerDoesNotReadItsOwnPipeAsAFileOfTheStore(t *testing.T) {
	t.Parallel()
	d := startTLSDatabases(t)
	if err := sqlstore.Migrate(t.Context(), d.postgres, sqlstore.PostgreSQL); err != nil {
		t.Fatal(err)
	}
	url := d.expand.Replace("postgres://postgres@localhost:$PG/postgres?sslmode=require")
	type variant struct {
		name, prefix string
		want         int
	}
	variants := []variant{
		{"needed file on standard input", `PGSSLROOTCERT=/dev/stdin <"$1"`, exitInternal},
		{"unneeded file on standard input", `PGPASSFILE=/dev/stdin <"$1"`, 0}, // the server asks for no password
	}
	for fd := 3; fd <= 9; fd++ {
		variants = append(variants, variant{fmt.Sprint("unneeded file on descriptor ", fd), fmt.Sprintf(`PGPASSFILE=/dev/fd/%d %[1]d<"$1"`, fd), 0})
	}
	for _, test := range variants {
		t.Run(test.name, func(t *testing.T) {
			script := test.prefix + ` pawl acquire "$0" --ttl 1h --for-pid $$; exit`
			run := startCommand(t, url, exec.Command("sh", "-c", script, test.name, d.certs.CA))
			if ws := run.wait(); ws.ExitStatus() != test.want {
				t.Fatalf("got wait status %#x, want exit status %d", ws, test.want)
			}
			polltest.Until(t, "the release", func() bool { return strings.Contains(shownBy(url, test.name), " is free") })
		})
	}
}

func TestForPIDRejectsACertificateOnStandardInput(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	url := "rediss://" + testserver.StartRedis(t, testserver.RedisOptions{TLS: certs, AnyClient: true}).Addr + "?ca=/dev/stdin"
	run := startCommand(t, url, exec.Command("sh", "-c", `exec pawl acquire k --for-pid $PPID <"$0"`, certs.CA))
	if ws := run.wait(); ws.ExitStatus() != exitUsage || !strings.Contains(run.stderr.String(), "name a regular file") {
		t.Errorf("got wait status %#x, want exit status %d and advice", ws, exitUsage)
	}
}
