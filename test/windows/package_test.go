//go:build windows

package windows

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func TestThePythonPackage(t *testing.T) {
	t.Parallel()
	in := installWithPip(t)
	for _, loop := range []string{"LOOP=ProactorEventLoop", "LOOP=SelectorEventLoop"} {
		t.Run(loop, func(t *testing.T) {
			in.start(t, "async_crowd", loop, onRedis(t)).finish("served 300")
			in.start(t, "async_await_loss", loop, onRedis(t)).forceRelease()
			in.start(t, "async_close", loop).finish("deleted")
		})
	}
	t.Run("Ctrl-C ends a wait", in.testCtrlCEndsAWait)
	t.Run("a start that hangs times out", func(t *testing.T) { in.start(t, "hung_start", onRedis(t)).finish("timed out") })
	t.Run("killing the command kills its job", in.testKilledCommand)
	in.testSharedScenarios(t)
}

func TestTheNodePackage(t *testing.T) {
	t.Parallel()
	in := installWithNpm(t)
	t.Run("a worker thread", func(t *testing.T) { in.start(t, "worker").finish("served 300") })
	in.testSharedScenarios(t)
}

func (in installation) testSharedScenarios(t *testing.T) {
	t.Run("300 tasks take turns", func(t *testing.T) { in.start(t, "crowd", onRedis(t)).finish("served 300") })
	t.Run("a forced release is a loss", func(t *testing.T) { in.start(t, "await_loss", onRedis(t)).forceRelease() })
	t.Run("a lock on Redis outlives its server", in.testServerRestart)
	t.Run("a lock in memory is lost with its server", in.testLossWithServer)
	t.Run("the server exits with its killed parent", in.testKilledParent)
	t.Run("the last close frees the database", func(t *testing.T) { in.start(t, "close").finish("deleted") })
	t.Run("Ctrl-C spares the server", in.testCtrlCSparesServer)
	t.Run("the secret stays private", in.testSecretStaysPrivate)
	t.Run("a wrong URL gets advice", func(t *testing.T) {
		in.start(t, "open", "PAWL_URL=reddis://localhost").wantFailure("SCHEME is one of")
	})
	t.Run("the command passes the exit code", in.testCommandExitCode)
	t.Run("the working directory is not searched", in.testProgramSearch) // last, because it moves pawl.exe
}

func (a packageApp) forceRelease() {
	a.await("held")
	shown := a.cli(0, "show", "--json", a.key)
	id := regexp.MustCompile(`"id": ?"([^"]+)"`).FindStringSubmatch(shown)
	if id == nil {
		a.t.Fatalf("got %s, want a holder", shown)
	}
	a.cli(0, "force-release", a.key, "--id", id[1], "--yes", "--reason", "OPS-7")
	if got := a.await("lost"); !strings.Contains(got, "OPS-7") {
		a.t.Errorf("got %q, want the reason", got)
	}
	a.wantExit(0)
}

func (a packageApp) wantFailure(want string) {
	a.t.Helper()
	if got := a.wantExit(1); !strings.Contains(got, want) {
		a.t.Errorf("got %q, want %q", got, want)
	}
}

func (in installation) testServerRestart(t *testing.T) {
	app := in.start(t, "hold", onRedis(t))
	app.await("held")
	privateServerOf(t, app.pid).kill(t)
	app.cli(75, "acquire", "--no-wait", "--ttl", "1m", app.key)
	app.proceed()
	app.finish("released")
	app.cli(0, "acquire", "--no-wait", "--ttl", "1m", app.key)
}

func (in installation) testLossWithServer(t *testing.T) {
	app := in.start(t, "hold")
	app.await("held")
	privateServerOf(t, app.pid).kill(t)
	app.proceed()
	app.finish("lost")
}

func (in installation) testKilledParent(t *testing.T) {
	app := in.start(t, "hold_with_child")
	childPid, err := strconv.ParseUint(app.await("child"), 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	defer watchProcess(t, uint32(childPid)).kill(t) // it must not keep the server's input open
	app.await("held")
	server := privateServerOf(t, app.pid)
	watchProcess(t, app.pid).kill(t)
	polltest.Until(t, "the exit of the server", server.hasExited)
}

// The store is in memory, so the release succeeds only if the same server still runs.
func (in installation) testCtrlCSparesServer(t *testing.T) {
	allowCtrlC(t)
	app := in.start(t, "await_ctrl_c")
	app.await("held")
	app.pressCtrlC(app.pid)
	app.finish("released")
}

func (in installation) testCtrlCEndsAWait(t *testing.T) {
	allowCtrlC(t)
	app := in.start(t, "interrupted_waits")
	for _, place := range []string{"in the store", "behind a thread"} {
		app.await("waiting " + place)
		app.pressCtrlC(app.pid)
		app.await("interrupted " + place)
	}
	app.wantExit(0)
}

func (in installation) testSecretStaysPrivate(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the proxy got a request for %s, want none", r.URL)
	}))
	defer proxy.Close()
	got := in.start(t, "describe", "HTTP_PROXY="+proxy.URL, "NO_PROXY=", "NODE_USE_ENV_PROXY=1", "PAWLOCK_OTHER=inherited").wantExit(0)
	if !strings.Contains(got, "PAWLOCK_OTHER=inherited") || regexp.MustCompile(`PAWLOCK_SECRET|Bearer|[0-9a-f]{64}`).MatchString(got) {
		t.Errorf("got %q, want PAWLOCK_OTHER, and not the secret", got)
	}
}

func (in installation) testCommandExitCode(t *testing.T) {
	for _, code := range []uint32{7, 0xc0000005} {
		exit := strconv.Itoa(int(int32(code)))
		startDialogue(t, in.dir, []string{"PAWL_URL=file://" + t.TempDir()}, in.command, "run", rand.Text(), "--", "cmd", "/c", "exit", exit).wantExit(code)
	}
}

func (in installation) testKilledCommand(t *testing.T) {
	run := []string{in.command, "run", rand.Text(), "--"}
	d := startDialogue(t, in.dir, []string{"PAWL_URL=file://" + t.TempDir()}, slices.Concat(run, in.app, []string{"sleep", "-"})...)
	job := watchProcess(t, d.awaitPid())
	watchProcess(t, uint32(d.cmd.Process.Pid)).kill(t)
	polltest.Until(t, "the exit of the job", job.hasExited)
}

func (in installation) testProgramSearch(t *testing.T) {
	polltest.UntilNil(t, "moving pawl.exe", func() error { return os.Rename(in.bundled, filepath.Join(in.dir, "pawl.exe")) })
	for _, program := range []string{"PROGRAM=pawl", "PROGRAM=pawl.exe"} {
		in.start(t, "open", program, "SEARCH=.;").wantFailure("was not found")
	}
	in.start(t, "open", `SEARCH="`+in.dir+`"`).finish("opened")
	in.start(t, "open", `PROGRAM=.\pawl`).finish("opened")
}
