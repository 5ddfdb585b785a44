package file_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
)

// These environment variables make the test binary act as a child process. They give it its role, the
// directory and its name.
const (
	partEnv = "PAWL_FILE_TEST_PART"
	dirEnv  = "PAWL_FILE_TEST_DIR"
	nameEnv = "PAWL_FILE_TEST_NAME"
)

func TestMain(m *testing.M) {
	var play func(b driver.Backend, dir, name string) error
	switch part := os.Getenv(partEnv); part {
	case "":
		os.Exit(m.Run())
	case "worker":
		play = work
	case "holder":
		play = hold
	case "waiter":
		play = stayInLine
	case "creator":
		play = tryOnce
	case "user":
		play = queueAsUser
	default:
		fmt.Fprintf(os.Stderr, "there is no part %q\n", part)
		os.Exit(1)
	}
	dir := os.Getenv(dirEnv)
	b, err := file.New(filepath.Join(dir, "locks"))
	if err == nil {
		err = play(b, dir, os.Getenv(nameEnv))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// queueAsUser tries once to acquire the key name, and stays in the queue if the key is held.
func queueAsUser(b driver.Backend, _, name string) error {
	c := mutex(name, driver.NewIdentity("user").Next())
	c.TTL, c.Queue = time.Hour, true
	_, err := b.Acquire(context.Background(), c)
	return err
}

// A process is a child process that runs the test binary in a role.
type process struct {
	*exec.Cmd
	name   string
	stderr strings.Builder
	ended  chan error
}

func start(t *testing.T, dir, part, name string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command(os.Args[0]), name: name, ended: make(chan error, 1)}
	p.Env = append(os.Environ(), partEnv+"="+part, dirEnv+"="+dir, nameEnv+"="+name)
	p.Stderr = &p.stderr
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { p.ended <- p.Wait() }()
	t.Cleanup(func() { p.Process.Kill() })
	return p
}

// kill kills p as kill -9 does, and waits for it to exit.
func (p *process) kill() {
	p.Process.Kill()
	<-p.ended
}

// wait fails the test unless p exits successfully within a minute.
func (p *process) wait(t *testing.T) {
	t.Helper()
	select {
	case err := <-p.ended:
		if err != nil {
			t.Errorf("process %s: %v\n%s", p.name, err, p.stderr.String())
		}
	case <-time.After(time.Minute):
		p.Process.Kill()
		t.Errorf("process %s did not end", p.name)
	}
}

// A child process acquires with workerTTL, so that no pause can expire its claim. After killing a
// process, the test shortens the claim to killedTTL.
const workerTTL, killedTTL = time.Hour, 50 * time.Millisecond

// work repeatedly acquires and releases the lock until the file "stop" exists. While it holds the
// lock, it creates a file that only one process can have, and appends its token to a log.
func work(b driver.Backend, dir, name string) error {
	ids := driver.NewIdentity(name)
	for !exists(filepath.Join(dir, "stop")) {
		c := mutex("k", ids.Next())
		c.TTL, c.Queue = workerTTL, true
		if err := acquireInTurn(b, &c); err != nil {
			return err
		}
		if err := turn(dir, name, c.Grant.Token); err != nil {
			return err
		}
		if err := b.Release(context.Background(), c); err != nil {
			return err
		}
	}
	return nil
}

// acquireInTurn waits in the queue until c is granted, and sets its Grant.
func acquireInTurn(b driver.Backend, c *driver.Claim) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for {
		g, err := b.Acquire(ctx, *c)
		held, ok := errors.AsType[*driver.HeldError](err)
		if !ok {
			c.Grant = g
			return err
		}
		if err := b.Wait(ctx, *c, held); err != nil {
			return err
		}
	}
}

// turn is the critical section of the holder of token. It fails if another live process is inside.
func turn(dir, name string, token uint64) error {
	inside := filepath.Join(dir, "inside")
	me := name + "-" + strconv.FormatUint(token, 10)
	mine := filepath.Join(dir, me)
	if err := os.WriteFile(mine, []byte(me), 0o600); err != nil {
		return err
	}
	defer os.Remove(mine)
	for os.Link(mine, inside) != nil {
		other, err := os.ReadFile(inside)
		if err != nil {
			return fmt.Errorf("%s came in as another left: %w", me, err)
		}
		if who, _, _ := strings.Cut(string(other), "-"); !exists(filepath.Join(dir, "killed-"+who)) {
			return fmt.Errorf("%s came in while %s was inside", me, other)
		}
		os.Remove(inside)
	}
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	fmt.Fprintf(log, "%d %s\n", token, name)
	log.Close()
	time.Sleep(rand.N(2 * time.Millisecond))
	return os.Remove(inside)
}

func mark(dir, name string) error { return os.WriteFile(filepath.Join(dir, name), nil, 0o600) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestProcessesExcludeEachOtherAlsoWhenKilled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := open(t, filepath.Join(dir, "locks"))
	var (
		workers []*process
		started int
	)
	launch := func() *process {
		started++
		return start(t, dir, "worker", fmt.Sprintf("w%d", started))
	}
	for range 6 {
		workers = append(workers, launch())
	}
	turns := func() int {
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		return strings.Count(string(log), "\n")
	}
	for range 12 {
		before := turns()
		polltest.Until(t, "turns after a kill", func() bool { return turns() >= before+20 })
		time.Sleep(rand.N(3 * time.Millisecond)) // so that the kill can hit any point of a turn
		i := rand.N(len(workers))
		p := workers[i]
		select {
		case err := <-p.ended:
			t.Fatalf("process %s: %v\n%s", p.name, err, p.stderr.String())
		default:
		}
		p.kill()
		mark(dir, "killed-"+p.name)
		storetest.Shorten(t, b, "k", p.name, killedTTL)
		workers[i] = launch()
	}
	mark(dir, "stop")
	for _, p := range workers {
		p.wait(t)
	}
	checkLog(t, filepath.Join(dir, "log"))
}

// checkLog fails the test unless the tokens in the log strictly increase.
func checkLog(t *testing.T, path string) {
	t.Helper()
	log, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var last uint64
	for line := range strings.Lines(string(log)) {
		var (
			token uint64
			name  string
		)
		if _, err := fmt.Sscanf(line, "%d %s\n", &token, &name); err != nil {
			t.Fatalf("log line %q: %v", line, err)
		}
		if token <= last {
			t.Errorf("token of %s: got %d after %d, want more", name, token, last)
		}
		last = token
	}
}

// hold acquires the lock, and never releases it.
func hold(b driver.Backend, dir, name string) error {
	c := mutex("k", driver.NewIdentity(name).Next())
	c.TTL = workerTTL
	g, err := b.Acquire(context.Background(), c)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "held"), fmt.Append(nil, g.Token), 0o600); err != nil {
		return err
	}
	time.Sleep(workerTTL)
	return nil
}

func TestClaimOfAKilledHolderEndsWithItsTTL(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := open(t, filepath.Join(dir, "locks"))
	holder := start(t, dir, "holder", "h")
	var text []byte
	polltest.Until(t, "held", func() bool {
		text, _ = os.ReadFile(filepath.Join(dir, "held"))
		return len(text) > 0
	})
	holder.kill()
	c := mutex("k", "next")
	c.TTL, c.Queue = workerTTL, true
	_, err := b.Acquire(t.Context(), c)
	wantErr(t, "the key of a holder that was killed", err, driver.ErrHeld)
	began := time.Now()
	storetest.Shorten(t, b, "k", "h", killedTTL)
	if err := acquireInTurn(b, &c); err != nil {
		t.Fatal(err)
	}
	if token, err := strconv.ParseUint(string(text), 10, 64); err != nil || c.Grant.Token <= token {
		t.Errorf("token after the killed holder's %s: got %d, want more", text, c.Grant.Token)
	}
	if took := time.Since(began); took < killedTTL {
		t.Errorf("granted %v after the killed holder was renewed: its TTL is %v", took, killedTTL)
	}
}

// stayInLine takes a place in the queue and keeps it for an hour.
func stayInLine(b driver.Backend, dir, name string) error {
	c := mutex("k", driver.NewIdentity(name).Next())
	c.TTL, c.Queue = time.Hour, true
	if _, err := b.Acquire(context.Background(), c); !errors.Is(err, driver.ErrHeld) {
		return fmt.Errorf("the waiter was not sent to the line: %v", err)
	}
	if err := mark(dir, "in-line-"+name); err != nil {
		return err
	}
	for ; ; time.Sleep(10 * time.Millisecond) { // keeps the backend in use
		if _, err := b.Inspect(context.Background(), c.Key, driver.Query{Limit: 1}); err != nil {
			return err
		}
	}
}

func TestKilledWaitersDelayNobody(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := open(t, filepath.Join(dir, "locks"))
	holder := mutex("k", "holder")
	holder.TTL = time.Hour
	holder.Grant = acquire(t, b, holder)
	var waiters []*process
	for i := range 3 {
		p := start(t, dir, "waiter", fmt.Sprintf("w%d", i))
		polltest.Until(t, "in the queue", func() bool { return exists(filepath.Join(dir, "in-line-"+p.name)) })
		waiters = append(waiters, p)
	}
	last := mutex("k", "last")
	last.TTL, last.Queue = time.Hour, true
	var held *driver.HeldError
	if _, err := b.Acquire(t.Context(), last); !errors.As(err, &held) || held.Place != 4 {
		t.Fatalf("behind three live waiters: got %+v, want place 4", held)
	}
	if err := b.Release(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	_, err := b.Acquire(t.Context(), last)
	wantErr(t, "while the first in the queue lives", err, driver.ErrHeld)
	for _, p := range waiters {
		p.kill()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // far below the TTL
	defer cancel()
	if err := b.Wait(ctx, last, held); err != nil {
		t.Errorf("Wait behind three that were killed: %v", err)
	}
	acquire(t, b, last)
}

// tryOnce waits until the file "go" exists, and then tries once to acquire a new key.
func tryOnce(b driver.Backend, dir, name string) error {
	mark(dir, "ready-"+name)
	for !exists(filepath.Join(dir, "go")) {
		time.Sleep(time.Millisecond)
	}
	_, err := b.Acquire(context.Background(), mutex("new", driver.NewIdentity(name).Next()))
	if errors.Is(err, driver.ErrHeld) {
		return nil
	}
	if err != nil {
		return err
	}
	return mark(dir, "granted-"+name)
}

func TestFirstClaimOnANewKeyIsGrantedOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var creators []*process
	for i := range 8 {
		creators = append(creators, start(t, dir, "creator", fmt.Sprintf("c%d", i)))
	}
	for _, p := range creators {
		polltest.Until(t, "ready", func() bool { return exists(filepath.Join(dir, "ready-"+p.name)) })
	}
	mark(dir, "go")
	for _, p := range creators {
		p.wait(t)
	}
	if granted, _ := filepath.Glob(filepath.Join(dir, "granted-*")); len(granted) != 1 {
		t.Errorf("granted: got %q, want one", granted)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "locks", "new-*")); len(left) != 0 {
		t.Errorf("records in the making that are left: got %q, want none", left)
	}
}
