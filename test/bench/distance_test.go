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
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var cli = flag.String("cli", "", "the absolute path of the CLI that TestDistance times")

const (
	distance = 90 * time.Millisecond // the round trip to the store
	giveUp   = 5 * time.Minute       // the limit of one command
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

// TestDistance times an operator's commands on a distant store.
func TestDistance(t *testing.T) {
	if *cli == "" {
		t.Skip("needs make bench-distance")
	}
	table := newReport(t, "A distant store").table(fmt.Sprint("a round trip of ", distance), "work", "store", "result")

	var all [][]any
	for _, store := range distantStores {
		t.Run(store.name, func(t *testing.T) {
			s := &site{t: t, distantStore: store}
			s.measure()
			all = append(all, s.rows...)
		})
	}
	slices.SortStableFunc(all, func(a, b []any) int { return strings.Compare(a[0].(string), b[0].(string)) })
	for _, row := range all {
		table.row(row...)
	}
}

// A site is a running store behind proxies.
type site struct {
	distantStore
	t        *testing.T
	addrs    []string
	proxies  []*testserver.Proxy
	requests atomic.Int64
	rows     [][]any
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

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
		s.row("`doctor`", s.timed("Guarantees", "doctor"))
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
	for _, p := range s.proxies {
		p.Heal()
	}
	setUp()
	for _, p := range s.proxies {
		p.Delay(testserver.Requests, distance)
	}
}

func (s *site) row(work, result string) { s.rows = append(s.rows, []any{work, s.name, result}) }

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
func (s *site) timed(want string, args ...string) string {
	began := time.Now()
	out, err := s.command(*cli, args...).Output()
	if !bytes.Contains(out, []byte(want)) || want == "" && err != nil {
		s.t.Fatalf("pawl %s: got %v, want %q in\n%s", args[0], err, want, out)
	}
	return seconds(time.Since(began))
}

// handles times the commands on one handle for n keys.
func (s *site) handles(n int) {
	var file string
	s.nearby(func() { file = s.hold(1, n) })
	for _, command := range []string{"check", "renew", "release"} {
		s.row(fmt.Sprintf("`%s`, handle of %d", command, n), s.timed("", command, numbered(1), "--handle-file", file))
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

		s.requests.Store(0)
		s.timed(numbered(10), "ls")
		s.row("`ls`, 10 locks among 300,000 keys", fmt.Sprint(s.requests.Load(), " requests"))

		do("EVAL", "for i = 1, 300000 do redis.call('DEL', 'cache:' .. i) end", 0)
		s.must("release", numbered(1), "--handle-file", file)
	})
}

// dashboard shows 80 locks, and then releases one.
func (s *site) dashboard() {
	var file string
	var stopWaiter func()
	s.nearby(func() {
		file = s.hold(1, 1)
		s.hold(2, 80)
		stopWaiter = s.background(s.command(*cli, "run", numbered(80), "--", "true"))
		polltest.Until(s.t, "the last lock has a waiter", func() bool {
			return s.name == "Redlock" || strings.Contains(s.must("ls", "--waiting"), numbered(80)) // Redlock has no queue
		})
	})
	s.t.Cleanup(stopWaiter)

	addr := "127.0.0.1:" + testserver.FreePort(s.t)
	defer s.background(s.command(*cli, "serve", "--listen", addr))()
	polltest.Until(s.t, "all locks are listed", func() bool {
		locks, _ := fetchLocks(addr) // the server may not listen yet
		return len(locks) == 80
	})

	began := time.Now()
	s.must("release", numbered(1), "--handle-file", file)
	polltest.Until(s.t, "the release shows", func() bool {
		locks, _ := fetchLocks(addr)
		return len(locks) == 79
	})
	s.row("the dashboard, until a release shows", seconds(time.Since(began)))
}

func fetchLocks(addr string) ([]json.RawMessage, error) {
	response, err := http.Get("http://" + addr + "/v1/locks")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var list struct {
		Locks []json.RawMessage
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
		s.hold(1, 1)
		for first := 81; first < 800; first += 80 {
			s.hold(first, first+79)
		}
	})
	s.row("`ls`, 800 locks", s.timed(numbered(800), "ls"))
	s.row("`watch`, 800 locks, first line", s.firstEvent())
}

func (s *site) firstEvent() string {
	cmd := s.command(*cli, "watch")
	out, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	began := time.Now()
	defer s.background(cmd)()
	if !bufio.NewScanner(out).Scan() {
		s.t.Fatal("pawl watch has printed nothing")
	}
	return seconds(time.Since(began))
}
