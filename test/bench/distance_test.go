package bench_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var cli = flag.String("cli", "", "the absolute path of the CLI that TestDistance compares with the last release")

const (
	distance   = 90 * time.Millisecond // the round trip to the store
	giveUp     = 10 * time.Minute      // the limit of one command
	staleLimit = time.Minute           // how long the dashboard is watched for a change
)

// A distantStore says how to start a store, and how its URL looks.
type distantStore struct {
	name  string
	start func(testing.TB) []string
	url   string // with %s for the addresses
}

var distantStores = []distantStore{
	{"Redis", startRedis(1), "redis://%s"},
	{"Redlock", startRedis(3), "redlock+redis://%s"},
	{"etcd", startEtcd, "etcd://%s"},
	{"ZooKeeper", startZooKeeper, "zk://%s?session=20m"},
	{"NATS", startNATS, "nats://%s"},
	{"PostgreSQL", startPostgres, "postgres://postgres@%s/postgres?sslmode=disable"},
}

// TestDistance times an operator's commands on a distant store, with the last release and with today's CLI.
// The stores are measured concurrently, because the last release spends minutes waiting for responses.
func TestDistance(t *testing.T) {
	if *cli == "" {
		t.Skip("needs make bench-distance")
	}
	last := testserver.LastRelease(t)
	table := newReport(t, "A distant store").table(fmt.Sprint("a round trip of ", distance), "work", "store", last.Version, "today", "ratio")

	var stores sync.WaitGroup
	var busy sync.Mutex
	rows := make([][][]any, len(distantStores))
	for i, store := range distantStores {
		stores.Go(func() {
			t.Run(store.name, func(t *testing.T) {
				s := &site{t: t, distantStore: store, busy: &busy, programs: [2]string{testserver.Released(t, last.Commit), *cli}}
				s.measure()
				rows[i] = s.rows
			})
		})
	}
	stores.Wait()

	all := slices.Concat(rows...)
	slices.SortStableFunc(all, func(a, b []any) int { return strings.Compare(a[0].(string), b[0].(string)) })
	for _, row := range all {
		table.row(row...)
	}
}

// A site is a running store behind proxies.
type site struct {
	distantStore
	t        *testing.T
	programs [2]string   // the last release, and today's CLI
	busy     *sync.Mutex // held by all sites to set up, and to time today's CLI, so that those don't compete for CPU
	addrs    []string
	proxies  []*testserver.Proxy
	requests atomic.Int64
	rows     [][]any
}

// A result is a figure, or the reason why there is none.
type result struct {
	value float64
	text  string
}

func seconds(d time.Duration) result { return result{d.Seconds(), fmt.Sprintf("%.1f s", d.Seconds())} }

func (s *site) measure() {
	s.nearby(func() {
		s.addrs = s.start(s.t)
		for _, addr := range s.addrs {
			proxy := testserver.StartProxy(s.t, addr)
			proxy.Watch(func(d testserver.Direction) {
				if d == testserver.Requests {
					s.requests.Add(1)
				}
			})
			s.proxies = append(s.proxies, proxy)
		}
	})
	if strings.HasPrefix(s.name, "Red") {
		s.compare("`doctor`", func(program string) result { return s.timed(program, "Guarantees", "doctor") })
	}
	if s.name == "Redis" {
		s.handles(1)
		s.handles(30)
		s.amongOtherKeys()
	}
	s.dashboard()
	s.listings()
}

// nearby calls setUp without the delay.
func (s *site) nearby(setUp func()) {
	s.busy.Lock()
	defer s.busy.Unlock()
	for _, p := range s.proxies {
		p.Heal()
	}
	setUp()
	for _, p := range s.proxies {
		p.Delay(testserver.Requests, distance)
	}
}

// compare adds a row with the results of both programs, which run one after the other.
func (s *site) compare(work string, run func(program string) result) {
	before := run(s.programs[0])
	s.busy.Lock()
	defer s.busy.Unlock()
	s.row(work, before, run(s.programs[1]))
}

func (s *site) row(work string, before, today result) {
	ratio := ""
	if before.value > 0 && today.value > 0 {
		ratio = fmt.Sprintf("%.1f", before.value/today.value)
	}
	s.rows = append(s.rows, []any{work, s.name, before.text, today.text, ratio})
}

// command returns a command on the store. It is killed when the test ends, or after giveUp.
func (s *site) command(program string, args ...string) *exec.Cmd {
	var hosts []string
	for _, p := range s.proxies {
		hosts = append(hosts, p.Addr)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), giveUp)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.t.TempDir(), "PAWL_URL=" + fmt.Sprintf(s.url, strings.Join(hosts, ","))}
	cmd.Env = append(cmd.Env, "PAWL_ALLOW_LOCAL_USERS=true")
	return cmd
}

// background starts cmd, and returns a function that kills it.
func (s *site) background(cmd *exec.Cmd) (stop func()) {
	if err := cmd.Start(); err != nil {
		s.t.Error(err)
		return func() {}
	}
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

func (s *site) must(args ...string) string {
	out, err := s.command(*cli, args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("pawl %.100s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// hold acquires the keys from first to last, and returns the file with their handle.
func (s *site) hold(first, last int) string {
	file := filepath.Join(s.t.TempDir(), "handle")
	args := []string{"acquire", "--handle-file", file, numbered(first)}
	if s.name == "Redlock" { // its longest TTL is too short to do without renewals
		script := s.command("sleep", "3600")
		s.t.Cleanup(s.background(script))
		args = append(args, "--ttl=1m", "--for-pid", strconv.Itoa(script.Process.Pid))
	} else {
		args = append(args, "--ttl=15m")
	}
	for i := first + 1; i <= last; i++ {
		args = append(args, "--also", numbered(i))
	}
	s.must(args...)
	return file
}

func numbered(i int) string { return fmt.Sprintf("k%03d", i) }

// timed runs a command that must print want. If want is empty, it must succeed instead.
func (s *site) timed(program, want string, args ...string) result {
	began := time.Now()
	out, err := s.command(program, args...).Output()
	took := seconds(time.Since(began))
	if !bytes.Contains(out, []byte(want)) || want == "" && err != nil {
		return result{text: "an error after " + took.text}
	}
	return took
}

// handles times the commands on one handle for n keys.
func (s *site) handles(n int) {
	files, first := map[string]string{}, map[string]string{}
	s.nearby(func() {
		for i, program := range s.programs {
			from := 1 + i*n
			files[program], first[program] = s.hold(from, from+n-1), numbered(from)
		}
	})
	for _, command := range []string{"check", "renew", "release"} {
		s.compare(fmt.Sprintf("`%s`, handle of %d", command, n), func(program string) result {
			return s.timed(program, "", command, first[program], "--handle-file", files[program])
		})
	}
}

// amongOtherKeys counts the requests that list a few locks in a large Redis.
func (s *site) amongOtherKeys() {
	do := func(args ...any) {
		client, err := testserver.Dial(s.t.Context(), s.addrs[0])
		if err == nil {
			defer client.Close()
			_, err = client.Do(s.t.Context(), args...)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	var file string
	s.nearby(func() {
		file = s.hold(1, 10)
		do("EVAL", "for i = 1, 300000 do redis.call('SET', 'cache:' .. i, 'x') end", 0)

		var counts [2]result
		for i, program := range s.programs {
			s.requests.Store(0)
			counts[i] = s.timed(program, numbered(10), "ls")
			if n := s.requests.Load(); counts[i].value > 0 {
				counts[i] = result{float64(n), fmt.Sprint(n, " requests")}
			}
		}
		s.row("`ls`, 10 locks among 300,000 keys", counts[0], counts[1])

		do("EVAL", "for i = 1, 300000 do redis.call('DEL', 'cache:' .. i) end", 0)
		s.must("release", numbered(1), "--handle-file", file)
	})
}

// A listedLock is an element of the response to /v1/locks.
type listedLock struct {
	Key     string
	Waiting int
}

// dashboard shows 80 locks with a server of each program, and then releases one.
func (s *site) dashboard() {
	var files [2]string
	var stopWaiter func()
	s.nearby(func() {
		files = [2]string{s.hold(1, 1), s.hold(2, 2)}
		s.hold(3, 80)
		stopWaiter = s.background(s.command(*cli, "run", numbered(80), "--", "true"))
		polltest.Until(s.t, "the last lock has a waiter", func() bool {
			return s.name == "Redlock" || strings.Contains(s.must("ls", "--waiting"), numbered(80)) // Redlock has no queue
		})
	})
	s.t.Cleanup(stopWaiter)

	var listed, stale [2]result
	var servers sync.WaitGroup
	var ready sync.WaitGroup // no lock is released before both have counted
	ready.Add(len(s.programs))
	for i, program := range s.programs {
		addr := "127.0.0.1:" + testserver.FreePort(s.t)
		defer s.background(s.command(program, "serve", "--listen", addr))()
		servers.Go(func() {
			var locks []listedLock
			var err error
			for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
				locks, err = fetchLocks(addr) // the first passes also open connections
			}
			if err != nil {
				s.t.Logf("%s: %v", program, err)
			}
			counted := slices.DeleteFunc(slices.Clone(locks), func(l listedLock) bool { return l.Waiting < 0 })
			listed[i].text = fmt.Sprintf("%d locks, %d with waiters counted", len(locks), len(counted))
			ready.Done()
			ready.Wait()
			stale[i] = s.timeToVanish(addr, numbered(i+1), files[i])
		})
	}
	servers.Wait()
	s.row("the dashboard, 80 locks", listed[0], listed[1])
	s.row("the dashboard, until a release shows", stale[0], stale[1])
}

// timeToVanish releases key, and returns how long after the start of that command the server at addr still
// lists it.
func (s *site) timeToVanish(addr, key, file string) result {
	shows := func() (bool, error) {
		locks, err := fetchLocks(addr)
		return err == nil && slices.ContainsFunc(locks, func(l listedLock) bool { return l.Key == key }), err
	}
	wasListed, _ := shows()
	began := time.Now()
	if out, err := s.command(*cli, "release", key, "--handle-file", file).CombinedOutput(); err != nil {
		s.t.Errorf("release: %v\n%s", err, out)
	}
	if !wasListed {
		return result{text: "not listed"}
	}
	for ; time.Since(began) < staleLimit; time.Sleep(100 * time.Millisecond) {
		if listed, err := shows(); err == nil && !listed {
			return seconds(time.Since(began))
		}
	}
	return result{text: "over " + seconds(staleLimit).text}
}

func fetchLocks(addr string) ([]listedLock, error) {
	response, err := http.Get("http://" + addr + "/v1/locks")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var list struct {
		Locks []listedLock
		Error string
	}
	err = json.NewDecoder(response.Body).Decode(&list)
	if list.Error != "" {
		err = errors.New(list.Error)
	}
	return list.Locks, err
}

// listings times ls and watch on 800 locks.
func (s *site) listings() {
	s.nearby(func() {
		s.hold(1, 2)
		for first := 81; first < 800; first += 80 {
			s.hold(first, first+79)
		}
	})
	if s.name == "PostgreSQL" {
		s.compare("`ls --waiting`, 800 locks", func(program string) result { return s.timed(program, numbered(80), "ls", "--waiting") })
		return
	}

	ls := func(program string) result {
		began := time.Now()
		out, err := s.command(program, "ls").Output()
		took := seconds(time.Since(began))
		if err != nil || bytes.Count(out, []byte("\n")) < 800 {
			return result{text: "an error after " + took.text}
		}
		return took
	}
	var lsBefore, watchBefore result
	var both sync.WaitGroup
	both.Go(func() { lsBefore = ls(s.programs[0]) })
	both.Go(func() { watchBefore = s.firstEvent(s.programs[0]) })
	both.Wait()

	s.busy.Lock()
	defer s.busy.Unlock()
	s.row("`ls`, 800 locks", lsBefore, ls(s.programs[1]))
	s.row("`watch`, 800 locks, first line", watchBefore, s.firstEvent(s.programs[1]))
}

func (s *site) firstEvent(program string) result {
	cmd := s.command(program, "watch")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return result{text: err.Error()}
	}
	began := time.Now()
	defer s.background(cmd)()
	if !bufio.NewScanner(out).Scan() {
		return result{text: "an error after " + seconds(time.Since(began)).text}
	}
	return seconds(time.Since(began))
}
