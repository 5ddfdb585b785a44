package bench_test

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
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
	"unsafe"

	pawlredis "github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

var installed = flag.String("installed", "", "the absolute path of the folder in which make bench-throughput has put the CLI and the packages")

// A language is one way to use pawl, and the library that it is compared with.
type language struct {
	name, pawl, peer string                                                      // pawl and peer are the libraries for command
	command          func(t testing.TB, library, addr, callers string) *exec.Cmd // of a loadProcess
}

var languages = []language{
	{"Go", "pawl", "redislock", loadGo},
	{"Go,quarantine", quarantinedPawl, "redislock", loadGo},
	{"ioredis", "pawl", "node-redlock", loadScript("node", "throughput.mjs", "ioredis")},
	{"ioredis,quarantine", quarantinedPawl, "node-redlock", loadScript("node", "throughput.mjs", "ioredis")},
	{"Node", "pawl", "node-redlock", loadScript("node", "throughput.mjs", "url")},
	{"asyncio", "pawl", "redis-py", loadScript("/usr/bin/python3", "throughput.py", "asyncio")},
	{"threads", "pawl", "redis-py", loadScript("/usr/bin/python3", "throughput.py", "threads")},
}

// A multi has two keys. A job runs once and does nothing, and its peer is a SET NX that is never deleted.
var multiAndOnce = []language{
	{"Go,multi", "pawl-multi", "redislock-multi", loadGo},
	{"ioredis,multi", "pawl-multi", "node-redlock-multi", loadScript("node", "throughput.mjs", "ioredis")},
	{"Go,once", "pawl-once", "set-nx", loadGo},
	{"ioredis,once", "pawl-once", "set-nx", loadScript("node", "throughput.mjs", "ioredis")},
}

// startRedis starts a server on which l can lock immediately.
func (l language) startRedis(t testing.TB) *servers {
	redis := newServers(t, 1)
	if l.pawl == quarantinedPawl {
		node := adapter.NewNode(clients(t, redis.addrs(), false)[0])
		if err := pawlredis.Bootstrap(t.Context(), node, quarantineOptions()); err != nil {
			t.Fatal(err)
		}
	}
	return redis
}

// checkQuarantine checks that the warm-up has used a quarantine if l has one, and only then. With a
// quarantine, a lock's fence key names the server process between its two colons.
func (l language) checkQuarantine(t testing.TB, redis *servers) {
	key := "order/1"
	if l.pawl == "pawl-multi" {
		key += "/0"
	}
	fence, _ := redis.all[0].Do("GET", "pawl.fence:{lock:"+key+"}").(string)
	if want := l.pawl == quarantinedPawl; fence == "" || strings.Contains(fence, "::") == want {
		t.Fatalf("got the fence %q, want that of a grant with quarantine = %t", fence, want)
	}
}

func loadGo(t testing.TB, library, addr, callers string) *exec.Cmd {
	return memberCommand(t, "TestNewKeysMember", library, []string{addr}, "-goroutines="+callers)
}

func loadScript(program string, args ...string) func(testing.TB, string, string, string) *exec.Cmd {
	return func(t testing.TB, library, addr, callers string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, slices.Concat(args, []string{library, "redis://" + addr, callers})...)
		cmd.Dir, cmd.Stderr = *installed, os.Stderr
		cmd.Env = append(cmd.Environ(), "PATH="+*installed+":"+os.Getenv("PATH"))
		return cmd
	}
}

// TestThroughput compares each language with its peer on Redis, with a new key for each lock.
// Its subtests are LANGUAGE/CALLERS/NETWORK, such as Node/64/1ms and asyncio/1/loopback.
func TestThroughput(t *testing.T) {
	compareThroughput(t, "Throughput on Redis", languages, "loopback", delay.String())
}

// TestMultiAndOnce is like TestThroughput, for a multi and for a job that runs once per period. Its subtests are
// LANGUAGE,RECIPE/CALLERS/NETWORK, such as ioredis,once/64/1ms.
func TestMultiAndOnce(t *testing.T) {
	compareThroughput(t, "Multi and once on Redis", multiAndOnce, delay.String())
}

func compareThroughput(t *testing.T, title string, rows []language, networks ...string) {
	if *installed == "" {
		t.Skip("make bench-throughput runs it")
	}
	const warmUp = 4 // Node's compiler needs a few seconds.
	table := newReport(t, title).table("A new key for each lock. Pairs are pawl / peer, and sums are client + private server",
		"client", "peer", "callers", "network", "ratio (range)", "locks a second", "CPU µs per lock", "Redis CPU µs per lock", "peak MiB")
	for _, l := range rows {
		for _, network := range networks {
			for _, callers := range []string{"1", "64"} {
				t.Run(l.name+"/"+callers+"/"+network, func(t *testing.T) {
					redis := l.startRedis(t)
					addrs := redis.addrs()
					if network != "loopback" {
						addrs = delayed(t, addrs)
					}
					ours := startLoad(t, redis, l.command(t, l.pawl, addrs[0], callers), warmUp)
					l.checkQuarantine(t, redis)
					theirs := startLoad(t, redis, l.command(t, l.peer, addrs[0], callers), warmUp)
					row := []any{l.name, l.peer, callers, network, alternate(ours, theirs)}
					peers := theirs.cells()
					for i, cell := range ours.cells() {
						row = append(row, cell+" / "+peers[i])
					}
					table.row(row...)
				})
			}
		}
	}
}

// A crowd is the processes that compete for a key, and the callers in each.
type crowd struct{ processes, callers int }

// TestContention lets callers compete for one key, which each holds for 1 ms. Its subtests are
// LANGUAGE/PROCESSESxCALLERS/WAIT, such as ioredis/4x2/unlimited and threads/1x64/60s. Only pawl gets the
// wait limit. The peers retry at their default intervals, and redislock, which has none, after 5 ms.
func TestContention(t *testing.T) {
	if *installed == "" {
		t.Skip("make bench-throughput runs it")
	}
	table := newReport(t, "Contention on Redis").table("One key, with 1 ms of latency. Pairs are pawl / peer",
		"client", "peer", "processes × callers", "wait limit", "ratio (range)", "locks a second", "longest wait")
	for _, l := range languages {
		for _, c := range []crowd{{4, 2}, {2, 16}, {1, 64}, {8, 1}} {
			for _, wait := range l.waitLimits() {
				t.Run(fmt.Sprintf("%s/%dx%d/%s", l.name, c.processes, c.callers, wait), func(t *testing.T) {
					row := []any{l.name, l.peer, fmt.Sprintf("%d × %d", c.processes, c.callers), wait}
					table.row(append(row, l.contend(t, c, wait)...)...)
				})
			}
		}
	}
}

// waitLimits returns the limits with which l's callers can wait.
func (l language) waitLimits() []string {
	if strings.HasPrefix(l.name, "Go") {
		return []string{"60s"} // as in lockAndRelease
	}
	return []string{"unlimited", "60s"}
}

// contend returns the cells of one row: the ratio, the rates and the longest waits.
func (l language) contend(t *testing.T, c crowd, wait string) []any {
	const length = 3 * time.Second
	if wait != "unlimited" {
		t.Setenv("WAIT_SECONDS", strings.TrimSuffix(wait, "s"))
	}

	redis := l.startRedis(t)
	addr := delayed(t, redis.addrs())[0]
	var groups [2][]*loadProcess
	for i, library := range []string{l.pawl, l.peer} {
		for range c.processes {
			groups[i] = append(groups[i], startLoad(t, redis, l.command(t, library, addr, strconv.Itoa(c.callers)), 1))
		}
	}
	l.checkQuarantine(t, redis)

	var rates, waits [2][]float64
	var ratios []float64
	for round := range 3 {
		for i, group := range groups {
			rate, longest := compete(group, length)
			rates[i], waits[i] = append(rates[i], rate), append(waits[i], longest)
		}
		ratios = append(ratios, rates[0][round]/rates[1][round])
	}
	return []any{
		spread(ratios),
		fmt.Sprintf("%.0f / %.0f", median(rates[0]), median(rates[1])),
		fmt.Sprintf("%.0f ms / %.0f ms", median(waits[0]), median(waits[1])),
	}
}

// compete returns the locks a second of all processes on one key, and the longest wait in milliseconds.
func compete(group []*loadProcess, length time.Duration) (rate, longest float64) {
	for _, p := range group {
		fmt.Fprintln(p.in, length.Milliseconds(), "contested")
	}
	for _, p := range group {
		var locks, wait float64
		line, _ := p.out.ReadString('\n')
		if _, err := fmt.Sscan(line, &locks, &wait); err != nil {
			p.t.Fatalf("got %q, want the number of locks and the longest wait", line)
		}
		rate, longest = rate+locks/length.Seconds(), max(longest, wait)
	}
	return rate, longest
}

// alternate lets both take turns, and returns the median and the range of the ratios of their rates.
func alternate(ours, theirs *loadProcess) string {
	var ratios []float64
	first, second := ours, theirs
	for round := range *rounds {
		first.measure()
		second.measure()
		first, second = second, first
		ratios = append(ratios, ours.rates[round]/theirs.rates[round])
	}
	return spread(ratios)
}

func spread(ratios []float64) string {
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(ratios), slices.Min(ratios), slices.Max(ratios))
}

// A loadProcess runs one library. For each line of its input, it locks and releases new keys for
// that many milliseconds, and then prints the number of locks and the longest wait. If the line also has
// a key, its callers compete for that key instead.
type loadProcess struct {
	t     testing.TB
	redis *servers
	in    io.Writer
	out   *bufio.Reader
	pids  []int // its own, and that of its private server

	// These have one value for each round. CPU times are microseconds per lock.
	rates, redisCPU []float64
	cpu             map[int][]float64 // by pid
}

// startLoad starts cmd, and warms it up for a number of turns.
func startLoad(t testing.TB, redis *servers, cmd *exec.Cmd, warmUp int) *loadProcess {
	in, _ := cmd.StdinPipe() // if this fails, so does Start
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	p := &loadProcess{t: t, redis: redis, in: in, out: bufio.NewReader(out), cpu: map[int][]float64{}}
	for range warmUp {
		p.turn()
	}
	p.pids = withChildren(cmd.Process.Pid)
	return p
}

func (p *loadProcess) measure() {
	before := map[int]time.Duration{}
	for _, pid := range p.pids {
		before[pid] = cpuTime(p.t, pid)
	}
	served, began := p.redis.processors(), time.Now()
	locks := p.turn()
	p.rates = append(p.rates, locks/time.Since(began).Seconds())
	p.redisCPU = append(p.redisCPU, float64((p.redis.processors()-served).Microseconds())/locks)
	for _, pid := range p.pids {
		p.cpu[pid] = append(p.cpu[pid], float64((cpuTime(p.t, pid)-before[pid]).Microseconds())/locks)
	}
}

func (p *loadProcess) turn() (locks float64) {
	fmt.Fprintln(p.in, period.Milliseconds())
	line, _ := p.out.ReadString('\n')
	if _, err := fmt.Sscan(line, &locks); err != nil {
		p.t.Fatalf("got %q, want the number of locks", line)
	}
	return locks
}

// cells returns the rate, the CPU time, the CPU time of Redis, and the memory.
func (p *loadProcess) cells() []string {
	rounded := func(values []float64) string { return fmt.Sprintf("%.0f", median(values)) }
	var cpu, memory []string
	for _, pid := range p.pids {
		cpu = append(cpu, rounded(p.cpu[pid]))
		memory = append(memory, fmt.Sprint(processStatus(pid, "VmHWM")/1024))
	}
	return []string{rounded(p.rates), strings.Join(cpu, " + "), rounded(p.redisCPU), strings.Join(memory, " + ")}
}

func withChildren(parent int) []int {
	pids := []int{parent}
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		if pid, _ := strconv.Atoi(filepath.Base(dir)); processStatus(pid, "PPid") == parent {
			pids = append(pids, pid)
		}
	}
	return pids
}

// processStatus returns a number from /proc/PID/status, or 0 if the process has exited.
func processStatus(pid int, field string) (n int) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, value, _ := strings.Cut(string(text), "\n"+field+":")
	_, _ = fmt.Sscan(value, &n)
	return n
}

// cpuTime reads the clock that clock_getcpuclockid(3) names. The times in /proc have steps of 10 ms.
func cpuTime(t testing.TB, pid int) time.Duration {
	var now syscall.Timespec
	if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(^pid<<3|2), uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
		t.Fatalf("CPU time of process %d: %v", pid, errno)
	}
	return time.Duration(now.Nano())
}

// TestNewKeysMember is the loadProcess for Go.
func TestNewKeysMember(t *testing.T) {
	p := memberPeer(t)
	var locks atomic.Int64
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		ms, contested, _ := strings.Cut(lines.Text(), " ")
		length, err := time.ParseDuration(ms + "ms")
		if err != nil {
			t.Fatal(err)
		}
		before, end := locks.Load(), time.Now().Add(length)
		longest := make([]time.Duration, *each)
		var callers sync.WaitGroup
		for i := range longest {
			callers.Go(func() {
				for time.Now().Before(end) {
					key, hold := fmt.Sprint("order/", locks.Add(1)), time.Duration(0)
					if contested != "" {
						key, hold = contested, time.Millisecond
					}
					waited, err := p.lockAndRelease(key, hold)
					if err != nil {
						panic(err) // its message reaches stderr, and the parent reads only numbers from stdout
					}
					longest[i] = max(longest[i], waited)
				}
			})
		}
		callers.Wait()
		fmt.Println(locks.Load()-before, slices.Max(longest).Milliseconds())
	}
}

// lockAndRelease has no guard, whose memory would grow with each new key.
func (p *peer) lockAndRelease(key string, hold time.Duration) (waited time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	unlock, _, err := p.lock(ctx, key)
	if err != nil {
		return 0, err
	}
	waited = time.Since(began)
	time.Sleep(hold)
	return waited, unlock(ctx)
}
