package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// quickEnd is a GORACE setting. Without it, the race detector makes every process sleep for a second
// before it exits.
const quickEnd = "atexit_sleep_ms=0"

func TestMain(m *testing.M) {
	os.Setenv("GORACE", quickEnd)
	testscript.Main(tests{m}, map[string]func(){
		"pawl": func() { // long timeouts, so that completion and the like work on a busy machine
			p := newProgram(os.Stdout, os.Stderr)
			p.completionTime, p.outputTime, p.stores.password.Timeout = hung, hung, hung
			p.main()
		},
		"impatient-pawl": func() {
			p := newProgram(os.Stdout, os.Stderr)
			p.stores.password.Timeout = time.Millisecond
			os.Exit(p.execute(os.Args[1:]))
		},
		"tapped-pawl": tappedPawl,
		"idle-client": idleClient,

		"told":      told,
		"renewed":   renewed,
		"contested": contested,
		"status":    status,
		"await":     await,
		"tree":      tree,
		"apart":     apart,
		"signals":   signals,
		"worker":    worker,
	})
}

type tests struct{ *testing.M }

// Run runs the tests with no signal ignored. Otherwise the processes that the tests start would
// inherit the ignored signals of nohup, or of a script's background job.
func (t tests) Run() int {
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	return testserver.Run(t.M)
}

// status runs a command, and exits with 0 if the command's result matches the first argument. That is
// either an exit code, or the name of the signal that killed the command.
func status() {
	cmd := exec.Command(os.Args[2], os.Args[3:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	_ = cmd.Run()
	got := "not started"
	if cmd.ProcessState != nil {
		ws := cmd.ProcessState.Sys().(syscall.WaitStatus)
		got = strconv.Itoa(ws.ExitStatus())
		if ws.Signaled() {
			got = ws.Signal().String()
		}
	}
	if got != os.Args[1] {
		fmt.Fprintf(os.Stderr, "status of %q: got %s, want %s\n", os.Args[2:], got, os.Args[1])
		os.Exit(1)
	}
}

// await reruns a command until it exits with 0. It fails after the timeout hung.
func await() {
	for began := time.Now(); time.Since(began) < hung; time.Sleep(10*time.Millisecond + time.Since(began)/10) { // back off, because each try starts a process
		if exec.Command(os.Args[1], os.Args[2:]...).Run() == nil {
			return
		}
	}
	fmt.Fprintf(os.Stderr, "%q never succeeded\n", os.Args[1:])
	os.Exit(1)
}

// told runs a pawl command that waits for a lock, and stops it as soon as it has printed its waiting
// message.
func told() {
	said := new(testserver.Output)
	cmd := exec.Command(os.Args[1], os.Args[2:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, io.MultiWriter(os.Stderr, said)
	if err := cmd.Start(); err != nil {
		panic(err)
	}
	defer cmd.Wait()
	defer cmd.Process.Signal(syscall.SIGTERM)
	poll("a word about the waiting", func() bool { return strings.Contains(said.String(), "give up: ") })
}

// renewed repeatedly runs pawl check with its arguments, until the lease's expiry has moved forward.
func renewed() {
	var latest time.Time // the upper bound of the expiry at the first check
	poll("a renewal", func() bool {
		asked := time.Now()
		var r renewal
		out, err := exec.Command("pawl", append([]string{"check", "--json"}, os.Args[1:]...)...).Output()
		if err := errors.Join(err, json.Unmarshal(out, &r)); err != nil {
			panic(err)
		}
		left := time.Duration(r.EndsIn) * time.Millisecond
		if latest.IsZero() {
			latest = time.Now().Add(left)
		}
		return asked.Add(left).Sub(latest) > time.Second
	})
}

// contested repeatedly runs pawl ls with its arguments, until pawl verify has done enough for a
// verdict. Once its 8 mutexes have had 16 different holders in total, locks must have changed hands.
func contested() {
	seen := map[string]bool{}
	poll("mutexes that change hands", func() bool {
		out, _ := exec.Command("pawl", append([]string{"ls"}, os.Args[1:]...)...).Output()
		for _, m := range regexp.MustCompile(`(mutex \d+) +(client \d+)`).FindAllStringSubmatch(string(out), -1) {
			seen[m[1]+m[2]] = true
		}
		return len(seen) >= 16
	})
}

func poll(what string, ok func() bool) {
	for began := time.Now(); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > hung {
			panic("never came: " + what)
		}
	}
}

// tree is a command that ignores TERM, and leaves processes behind in every possible way. It writes
// their PIDs to the file that its argument names. There are five: itself, a child, a process in its
// own session, an orphan, and a process in its own process group.
func tree() {
	signal.Ignore(syscall.SIGTERM)
	script := `echo $$ >>"$1"; trap "" TERM HUP
sh -c 'echo $$ >>"$1"; trap "" TERM; while :; do sleep 1; done' sh "$1" &
setsid sh -c 'echo $$ >>"$1"; trap "" TERM; while :; do sleep 1; done' sh "$1" &
(setsid sh -c 'setsid sh -c "echo \$\$ >>\"$1\"; trap \"\" TERM HUP; while :; do sleep 1; done" &' sh "$1" &)
set -m; sh -c 'echo $$ >>"$1"; while :; do sleep 1; done' sh "$1" &
while :; do sleep 1; done`
	if err := syscall.Exec("/bin/sh", []string{"sh", "-c", script, "sh", os.Args[1]}, os.Environ()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// apart is a command that moves to its own process group, and exits with 5 when it gets INT.
func apart() {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt)
	if err := syscall.Setpgid(0, 0); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println("ready")
	fmt.Println("got", <-interrupted)
	os.Exit(5)
}

// signals is a command that prints the signals that it gets.
func signals() {
	got := make(chan os.Signal, 64)
	signal.Notify(got, os.Interrupt, syscall.SIGUSR1)
	fmt.Println("ready")
	for s := range got {
		fmt.Println(s)
	}
}

// worker is a command that logs "ready", and then each stop signal and CONT, in the file that is
// its argument. It exits once the file is gone.
func worker() {
	got := make(chan os.Signal, 64)
	signal.Notify(got, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGCONT)
	log, err := os.Create(os.Args[1])
	if err != nil {
		panic(err)
	}
	fmt.Fprintln(log, "ready")
	go func() {
		for s := range got {
			fmt.Fprintln(log, s)
		}
	}()
	poll("the removal of the log", func() bool { _, err := os.Stat(os.Args[1]); return err != nil })
}

func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, scripts("testdata/script"))
}

// scripts returns the testscript parameters for the scripts in dir or files, which need no server.
func scripts(dir string, files ...string) testscript.Params {
	return testscript.Params{
		Dir:                 dir,
		Files:               files,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"terminate": send(syscall.SIGTERM), "interrupt": send(syscall.SIGINT),
		},
		Setup: func(env *testscript.Env) error {
			env.Setenv("GORACE", quickEnd)
			env.Setenv("PAWL_URL", "file://"+env.WorkDir+"/locks")
			return nil
		},
	}
}

// send returns a testscript command that sends s to the background command whose command line contains
// args[0].
func send(s syscall.Signal) func(ts *testscript.TestScript, _ bool, args []string) {
	return func(ts *testscript.TestScript, _ bool, args []string) {
		for _, cmd := range ts.BackgroundCmds() {
			if strings.Contains(strings.Join(cmd.Args, " "), args[0]) {
				ts.Check(cmd.Process.Signal(s))
				return
			}
		}
		ts.Fatalf("no background command is %s", args[0])
	}
}

// TestRedisScripts runs the scripts that need Redis, on servers that no other test uses.
func TestRedisScripts(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "redis", testserver.Program(), "redis-cli")
	r := testserver.StartRedis(t, testserver.RedisOptions{Socket: true})
	locked := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "open sesame"}})
	r.Do("ACL", "SETUSER", "locker", "on", ">old", "~*", "&*", "+@all")
	certs := testserver.NewCertificates(t)
	secure := testserver.StartRedis(t, testserver.RedisOptions{TLS: certs, AnyClient: true})
	var quorum [3]string
	for i := range quorum {
		quorum[i] = testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "open sesame"}}).Addr
	}
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/redis",
		Cmds:                scripts("").Cmds,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			host, port, _ := strings.Cut(r.Addr, ":")
			env.Setenv("GORACE", quickEnd)
			env.Setenv("SERVER", testserver.Program())
			env.Setenv("HOST", host)
			env.Setenv("PORT", port)
			env.Setenv("SOCKET", r.Socket)
			env.Setenv("LOCKED", locked.Addr)
			env.Setenv("TLS", secure.Addr)
			env.Setenv("CA", certs.CA)
			for i, addr := range quorum {
				env.Setenv(fmt.Sprint("QUORUM", i+1), addr)
			}
			env.Setenv("PAWL_URL", "redis://"+r.Addr)
			return nil
		},
	})
}
