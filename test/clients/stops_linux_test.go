package clients

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The tests in this file send SIGTERM to a service while it waits for its locks, holds them, or releases
// them. If it stops as the manual says, it leaves no lock, no waiter and no child process, and a job
// that never ran is still due.
//
// A service prints "working NAME" when it has one of its locks, and "finished NAME" after a line on its
// input has ended that work. It exits only after SIGTERM. Its TTLs are hours, so a lock that it leaves
// can't expire during the test.

func TestAStoppedGoServiceLeavesNothing(t *testing.T) {
	t.Parallel()
	testStopsOfALibrary(t, noChild, func(t *testing.T, url, how string) *exec.Cmd {
		self, err := os.Executable()
		must(t, err)
		return exec.CommandContext(t.Context(), self, goServiceArg, url, how)
	})
}

func TestAStoppedPythonServiceLeavesNothing(t *testing.T) {
	t.Parallel()
	for _, flavour := range []string{"threads", "asyncio"} {
		t.Run(flavour, func(t *testing.T) {
			testStopsOfALibrary(t, hasChild, func(t *testing.T, url, how string) *exec.Cmd {
				return python(t, pythonOf[flavour], "-c", serviceCode(t, "service.py"), flavour, url, how)
			})
		})
	}
}

func TestAStoppedNodeServiceLeavesNothing(t *testing.T) {
	t.Parallel()
	command := func(t *testing.T, url, how string) *exec.Cmd {
		cmd := nodeModule(t, serviceCode(t, "service.mjs"))
		cmd.Args = append(cmd.Args, url, how)
		return cmd
	}
	t.Run("URL", func(t *testing.T) { testStopsOfALibrary(t, hasChild, command) })
	for _, name := range []string{"ioredis", "node-redis"} {
		t.Run(name, func(t *testing.T) {
			testStopsOfALibrary(t, noChild, func(t *testing.T, url, how string) *exec.Cmd { return onLibrary(t, name, command(t, url, how)) })
		})
	}
}

func TestAStoppedCLILeavesNothing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		lock serviceLock
		args string
	}{
		{"run", mutexLock, "run mutex"},
		{"run --also", multiLock, "run --also multi/b multi/a"},
		{"once", onceLock, "once --every 1h --wait 1h once"},
		{"standby", electionLock, "run --ready-while-waiting --on-request signal:TERM election"},
	} {
		t.Run(c.name, func(t *testing.T) {
			testStops(t, stoppable{
				locks:    []serviceLock{c.lock},
				hasChild: true,
				isCLI:    true,
				command: func(t *testing.T, url string) *exec.Cmd {
					const work = `echo "working $0"; read -r line; echo "finished $0"`
					args := append(strings.Fields(c.args), "--url", url, "--ttl", "2h", "--stop-timeout", "2m", "--", "sh", "-c", work, c.lock.name)
					return exec.CommandContext(t.Context(), pawl, args...)
				},
			})
		})
	}
}

func serviceCode(t *testing.T, name string) string { return contents(t, "testdata/stops/"+name) }

// A serviceLock is one of the locks that a service takes.
type serviceLock struct {
	name    string
	keys    []string // in the order in which the service acquires them
	onceKey string   // the one among them that has a period, if any
}

var (
	mutexLock    = serviceLock{name: "mutex", keys: []string{"mutex"}}
	multiLock    = serviceLock{name: "multi", keys: []string{"multi/a", "multi/b"}}
	onceLock     = serviceLock{name: "once", keys: []string{"once"}, onceKey: "once"}
	jobLock      = serviceLock{name: "job", keys: []string{"job/a", "job/b"}, onceKey: "job/a"}
	electionLock = serviceLock{name: "election", keys: []string{"election"}}
)

func (l serviceLock) lastKey() string { return l.keys[len(l.keys)-1] }

// A stoppable is a service, together with the way in which it stops.
type stoppable struct {
	locks    []serviceLock
	hasChild bool // a private server, or the command of the CLI
	isCLI    bool // The others print "stopping" at the signal, and exit with 143.
	command  func(t *testing.T, url string) *exec.Cmd
}

const hasChild, noChild = true, false

// testStopsOfALibrary tests a service that takes all types of lock at once.
func testStopsOfALibrary(t *testing.T, hasChild bool, command func(t *testing.T, url, how string) *exec.Cmd) {
	for _, how := range []string{workFirst, closeOnly} {
		t.Run(how, func(t *testing.T) {
			testStops(t, stoppable{
				locks:    []serviceLock{mutexLock, multiLock, onceLock, jobLock, electionLock},
				hasChild: hasChild,
				command:  func(t *testing.T, url string) *exec.Cmd { return command(t, url, how) },
			})
		})
	}
}

// A stopMoment is what a service is doing when it gets the signal.
type stopMoment string

const (
	whileWaiting   stopMoment = "waits"
	whileHolding   stopMoment = "holds"
	whileReleasing stopMoment = "releases"
)

func testStops(t *testing.T, s stoppable) {
	for _, moment := range []stopMoment{whileWaiting, whileHolding, whileReleasing} {
		t.Run(string(moment), func(t *testing.T) { testStop(t, s, moment, false) })
		if s.hasChild {
			t.Run(string(moment)+" under systemd", func(t *testing.T) { testStop(t, s, moment, true) })
		}
	}
}

// closeLimit is the shortest time after which a closing client gives up a release: Python repeats
// one for this long while its private server restarts.
const closeLimit = 500 * time.Millisecond

// testStop sends SIGTERM to the service, and with signalChildren to all its processes, as systemd does.
// A client may leave a lock if its store does not respond in time, so a stop that was that slow is repeated.
func testStop(t *testing.T, s stoppable, moment stopMoment, signalChildren bool) {
	polltest.UntilNil(t, "a clean stop", func() error {
		r := startStopRun(t, s, moment)
		took := r.stop(signalChildren)
		err := errors.Join(r.checkExit(), r.checkStore())
		if err != nil && took < closeLimit {
			t.Fatalf("after a stop that took only %v:\n%v", took, err)
		}
		if err != nil {
			t.Logf("the stop is repeated, because it took %v:\n%v", took, err)
		}
		return err
	})
}

// A stopRun is one process of a service, on a Redis server of its own.
type stopRun struct {
	stoppable
	t      *testing.T
	moment stopMoment
	client *library.Client // the test's own
	proxy  *scriptProxy
	rivals []*library.Lease // what the service waits for

	service *script
	process *os.Process
	mark    string // an environment variable that only the service and its children have

	releaseArrived atomic.Bool // at the proxy, which holds it back
	passReleases   func()
}

// startStopRun returns when the service has reached moment.
func startStopRun(t *testing.T, s stoppable, moment stopMoment) *stopRun {
	r := &stopRun{stoppable: s, t: t, moment: moment, mark: fmt.Sprint("STOP_RUN=", os.Getpid(), testserver.Unique())}
	r.proxy = startScriptProxy(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
	r.client = scene{T: t, store: "redis://" + r.proxy.addr}.inGo()

	switch moment {
	case whileWaiting:
		r.takeLastKeys()
		r.start()
		r.awaitWaits()
		r.holdBackReleases()
	case whileHolding:
		r.start()
		r.awaitAll("working")
		r.holdBackReleases()
	case whileReleasing:
		r.start()
		r.awaitAll("working")
		r.holdBackReleases()
		r.service.proceed()
		r.awaitAll("finished")
		polltest.Until(t, "a release is in flight", r.releaseArrived.Load)
	}
	return r
}

// takeLastKeys makes the service wait. A multi with a once then holds its first key.
func (r *stopRun) takeLastKeys() {
	for _, l := range r.locks {
		lease, err := r.client.Mutex(l.lastKey()).Acquire(r.t.Context())
		must(r.t, err)
		r.rivals = append(r.rivals, lease)
	}
	r.proxy.drain()
}

func (r *stopRun) start() {
	cmd := r.command(r.t, "redis://"+r.proxy.addr)
	cmd.Env = append(cmd.Environ(), r.mark)
	r.service = startScript(r.t, cmd)
	r.process = cmd.Process
}

func (r *stopRun) awaitWaits() {
	for _, l := range r.locks {
		key := l.lastKey()
		isAttempt := func(c scriptCall) bool { return c.is("acquire.lua") && slices.Contains(c.words, "lock:"+key) }
		polltest.Until(r.t, "the service waits for "+key, func() bool {
			if r.service.ended.Load() {
				r.t.Fatalf("the service has exited with %v", r.service.err)
			}
			if key == l.onceKey { // Its waiters join no queue.
				return slices.ContainsFunc(r.proxy.recorded(), isAttempt)
			}
			return r.state(key).Waiting == 1
		})
	}
}

// awaitAll waits until the service has printed word for each of its locks.
func (r *stopRun) awaitAll(word string) {
	for _, l := range r.locks {
		r.service.await(word + " " + l.name + "\n")
	}
}

// holdBackReleases keeps releases and withdrawals from Redis until passReleases is called. A service
// that exits without waiting for them then always leaves a lock or a waiter, and not only by chance.
func (r *stopRun) holdBackReleases() {
	pass := make(chan struct{})
	r.passReleases = sync.OnceFunc(func() { close(pass) })
	r.t.Cleanup(r.passReleases)
	r.proxy.always(func(c *scriptCall) bool {
		// A script has no name until Redis has asked for its source, so this is the request that would release.
		if c.is("leave.lua", "release.lua") {
			r.releaseArrived.Store(true)
			<-pass
		}
		return true
	})
}

// stop sends the signal, and returns when all processes of the service have exited. took is the time
// until its main process had.
func (r *stopRun) stop(signalChildren bool) (took time.Duration) {
	children := slices.DeleteFunc(r.processes(), func(pid int) bool { return pid == r.process.Pid })
	if r.hasChild && r.moment == whileHolding && len(children) == 0 {
		r.t.Fatal("got no child process: this test does not look where it should")
	}

	began := time.Now()
	if signalChildren {
		for _, pid := range children {
			_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited
		}
	}
	_ = r.process.Signal(syscall.SIGTERM) // the CLI exits with its command

	if !r.isCLI {
		r.service.await("stopping\n")
	}
	time.Sleep(100 * time.Millisecond) // for a faulty service to exit before its releases are confirmed
	if !r.service.ended.Load() {
		r.passReleases()
	}
	polltest.Until(r.t, "the service exits", r.service.ended.Load)
	took = time.Since(began)

	polltest.Until(r.t, "the children of the service exit", func() bool { return len(r.processes()) == 0 })
	return took
}

// processes finds the service and its children by their environment, because a private server leaves its
// parent's process group.
func (r *stopRun) processes() (pids []int) {
	files, err := filepath.Glob("/proc/[0-9]*/environ")
	must(r.t, err)
	for _, file := range files {
		environment, _ := os.ReadFile(file) // empty if the process has exited, or is another user's
		if bytes.Contains(environment, []byte(r.mark+"\x00")) {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			must(r.t, err)
			pids = append(pids, pid)
		}
	}
	return pids
}

func (r *stopRun) checkExit() error {
	want := "exit status 143"
	switch {
	case r.isCLI && r.moment == whileReleasing:
		want = "<nil>" // The command has succeeded.
	case r.isCLI:
		want = "signal: terminated"
	}
	if got := fmt.Sprint(r.service.err); got != want {
		return fmt.Errorf("got the exit %s, want %s", got, want)
	}
	if out := r.service.out.String(); r.moment == whileWaiting && strings.Contains(out, "working") {
		return errors.New("the service has worked without its lock")
	}
	return nil
}

// checkStore returns an error for each key that the service has not left as it should.
func (r *stopRun) checkStore() error {
	var errs []error
	for _, l := range r.locks {
		for _, key := range l.keys {
			want := "free"
			switch {
			case r.moment == whileWaiting && key == l.lastKey():
				want = "held by the test"
			case r.moment != whileWaiting && key == l.onceKey:
				want = "done for its period"
			}
			if got := r.describe(key); got != want {
				errs = append(errs, fmt.Errorf("%s: got %s, want %s", key, got, want))
			}
		}
	}
	return errors.Join(errs...)
}

func (r *stopRun) describe(key string) string {
	state := r.state(key)
	switch {
	case state.Waiting > 0:
		return "a waiter"
	case len(state.Holders) == 0:
		return "free"
	case state.Holders[0].Done:
		return "done for its period"
	case slices.ContainsFunc(r.rivals, func(l *library.Lease) bool { return l.ID() == state.Holders[0].ID }):
		return "held by the test"
	}
	return "held by the service"
}

func (r *stopRun) state(key string) (state library.State) {
	polltest.UntilRecovered(r.t, "the state of "+key, func() (err error) {
		state, err = r.client.Inspect(r.t.Context(), key)
		return err
	})
	return state
}
