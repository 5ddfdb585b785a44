//go:build windows

package windows

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

const fenceCheck = "fence check --resource site --state tokens --token job:x:5 --"

func (a *account) holderID(key string) string {
	a.t.Helper()
	var state struct{ Holders []struct{ ID string } }
	a.check(json.Unmarshal([]byte(a.pawl("show --json", key).exits(0)), &state))
	if len(state.Holders) != 1 {
		a.t.Fatalf("got holders %v, want one", state.Holders)
	}
	return state.Holders[0].ID
}

func TestExitCodesKeep32Bits(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	for _, code := range []uint32{0, 1, 256, 259, 0xC0000005, 0xFFFFFFFF} { // 259 is STILL_ACTIVE
		a.pawl("run -n job", childArgs("exit", fmt.Sprint(code))...).exits(code)
	}
}

func TestStreamsPassUnchanged(t *testing.T) {
	t.Parallel()
	a, want := newAccount(t), strings.Repeat("a\r\nb\n\x00\x1a\xffé", 20_000)
	cmd := pawlCommand("run -q job", childArgs("copy")...)
	cmd.Stdin = strings.NewReader(want)
	run := a.start(cmd)
	run.exits(0)
	for _, stream := range []string{run.stdout, run.stderr} {
		if got := a.read(stream); got != want {
			t.Errorf("%s: got %d bytes, %.40q, want %d bytes, %.40q", stream, len(got), got, len(want), want)
		}
	}
}

func TestClosedPipeIsNoError(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	r, w, err := os.Pipe()
	a.check(err)
	defer w.Close()
	a.check(r.Close())
	cmd := pawlCommand("show --json job")
	cmd.Stdout = w
	a.start(cmd).exits(0)
}

func TestVariableNamesIgnoreCase(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.env = append(a.env, "pawl_lock=outer", "RedisCli_Auth=secret")
	for name, want := range map[string]string{"PAWL_LOCK": "job", "REDISCLI_AUTH": ""} {
		if got := a.pawl("run -q --scrub-env job", childArgs("env", name)...).exits(0); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestOnceRunsOncePerPeriod(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("once --every 1h --retry-on 75 job", childArgs("exit", "75")...).exits(75) // gives the period back
	a.pawl("once --every 1h job", childArgs("args", "ran")...).printsArgs("ran")
	a.pawl("once --every 1h job", childArgs("exit", "9")...).exits(75)
}

func TestUnixFeaturesAreRejectedBeforeTheLock(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("acquire --ttl 1h job").exits(0)
	for _, flag := range []string{
		"--status-fd 2", "--pgroup new", "--kill-signal TERM", "--on-lost signal:TERM", "--on-request signal:INT",
		"--forward HUP", "--ok-signals INT", "--shell echo",
	} {
		a.pawl("run -n job "+flag, childArgs("exit", "0")...).exits(64, "Windows", strings.Fields(flag)[0])
	}
	a.pawl("acquire -n job --for-pid", fmt.Sprint(os.Getpid())).exits(64, "Windows")
	a.pawl("lab run pause --json").exits(64, "Windows")
}

func TestStepsShareAHandleFile(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	const job = " job --handle-file handle"
	a.pawl("acquire --ttl 1h" + job).exits(0)
	step := a.pawl("run"+job, childArgs("stay", "step")...)
	a.started("step")
	a.pawl("run -n"+job, childArgs("exit", "0")...).exits(75)
	a.pawl("check" + job).exits(0)
	a.finish("step")
	step.exits(0)
	a.pawl("renew" + job).exits(0)
	a.pawl("release --if-held" + job).exits(0)
	a.pawl("acquire -n" + job).exits(0)
}

func TestFenceCheckRejectsStaleAndNestedWrites(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl(fenceCheck, childArgs("exit", "300")...).exits(300)
	a.pawl(strings.Replace(fenceCheck, ":5", ":4", 1)).exits(79, "stale")
	a.pawl(fenceCheck, pawlCommand(fenceCheck).Args...).exits(64, "wait for itself")
}

func TestWatchAndReportFilesShowARun(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	holder := a.pawl("run --status-file events --metrics-file metrics job", childArgs("stay", "command")...)
	a.started("command")
	watch := a.pawl("watch --json --interval 100ms")
	watch.prints(`"job"`)
	a.finish("command")
	holder.exits(0)
	watch.prints(`"freed"`)
	for name, want := range map[string]string{"events": `"child_exit"`, "metrics": `lock="job"`} {
		if got := a.read(name); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %s in it", name, got, want)
		}
	}
}

func TestServeRunsUntilCtrlC(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	server := a.pawlAtConsole("serve --listen 127.0.0.1:0")
	server.prints("http://")
	response, err := http.Get(regexp.MustCompile(`http://[\w.]+:\d+`).FindString(server.output()))
	a.write("ctrl-c", "")
	a.check(err)
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("got %s, want 200", response.Status)
	}
	server.exits(0)
}

func TestForceReleaseAsksOnlyAtAConsole(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("acquire --ttl 1h job").exits(0)
	force := "force-release job --id " + a.holderID("job")
	a.pawl(force).exits(64, "add --yes")
	prompt := a.pawlAtConsole(force)
	prompt.prints("Type the lock name")
	a.write("ctrl-c", "")
	prompt.wait() // the exit code depends on whether Ctrl-C ends the read or the process first
	a.pawl("acquire -n job").exits(75)
}

func TestOtherCommandsRun(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("version").exits(0, "windows/")
	a.pawl("help stores").exits(0, "redis://", "etcd://", "nats://", "s3://", "postgres://", "mysql://")
	a.pawl("sql --dialect sqlite").exits(0, "CREATE TABLE")
	a.pawl("completion bash").exits(0, "complete")
	a.pawl("verify --duration 5s --clients 2 --html report.html").exits(0)
	if a.read("report.html") == "" {
		t.Error("verify has written no report")
	}
}

func TestPasswordCommandRunsInCmd(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("show --url", redisURL(t), rand.Text(), "--password-command", `echo "a & b" 1>&2 && exit 3`).exits(78, `"a & b"`, "exit status 3")
}

// The window check can fail only on real Windows, because Wine without a display opens none.
func TestPasswordCommandHasNoWindowAndSearchesOnlyPATH(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	store, err := net.Listen("tcp", "127.0.0.1:0") // the command fails before pawl connects
	a.check(err)
	defer store.Close()
	script := `set NoDefault>&2& "` + childArgs("")[0] + `" ` + childFlag + " window"
	cmd := pawlCommand("show job --url", "redis://"+store.Addr().String(), "--password-command", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: flagDetached}
	a.start(cmd).exits(78, "has a window: false", "NoDefaultCurrentDirectoryInExePath=1")
}

func TestPasswordFileGetsNoAdviceToChmod(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.write("password", "secret\r\n")
	store := strings.Replace(redisURL(t), "://", "://nobody@", 1)
	if got := a.pawl("show job --password-file password --url", store).exits(77); strings.Contains(got, "chmod") {
		t.Errorf("got %q, want no chmod", got)
	}
}

func TestPrintedCommandsAreQuotedForPowerShell(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	for key, want := range map[string]string{
		`C:\job`:     `C:\job`,
		"Bob's R&D":  `"Bob's R&D"`,
		"$a`\"”\x1b": "\"`$a``$([char]0x22)`”$([char]0x1b)\"",
	} {
		a.pawl("status", key).exits(64, "pawl show "+want)
	}
	a.pawl("acquire --export", "$a b").exits(0, `PAWL_LOCK='$a b'`) // for eval in Git Bash
}
