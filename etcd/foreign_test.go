package etcd_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A peer is an "etcdctl lock NAME" process, which holds the lock until it is interrupted.
type peer struct {
	cmd *exec.Cmd
	key chan string // receives the etcd key that the process prints once it has the lock
}

func startPeer(t *testing.T, etcdctl, addr string, args ...string) *peer {
	t.Helper()
	p := &peer{cmd: exec.Command(etcdctl, append([]string{"--endpoints", addr, "lock", "--ttl", "60"}, args...)...), key: make(chan string, 1)}
	p.cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.key <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-read
		p.cmd.Wait()
	})
	return p
}

// holds waits until the process has the lock, and returns its etcd key.
func (p *peer) holds(t *testing.T) string {
	t.Helper()
	select {
	case key := <-p.key:
		return key
	case <-time.After(30 * time.Second):
		t.Fatal("etcdctl does not hold after 30 s")
		return ""
	}
}

func (p *peer) release(t *testing.T) {
	t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
}

// "etcdctl lock x" and pawl's locks on x share one queue.
func TestEtcdctlAndPawlExcludeEachOther(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		etcdctl := testserver.EtcdProgram(t, "etcdctl", current)
		server, x := testserver.SharedEtcd(t, current), testserver.Unique()
		store := connect(t, server.Addr)
		client := newClient(t, etcd.New(store, nil), time.Minute)
		ctx := t.Context()

		theirs := startPeer(t, etcdctl, server.Addr, x)
		key := theirs.holds(t)
		if lock, id, _ := strings.Cut(key, "/"); lock != x {
			t.Fatalf("etcdctl holds %s, want a key below %s/", key, x)
		} else {
			st, err := client.Inspect(ctx, x)
			if err != nil || len(st.Holders) != 1 || st.Holders[0].ID != id || !st.Holders[0].Foreign || !st.Holders[0].Held {
				t.Errorf("Inspect while etcdctl holds: got %+v, %v, want the foreign holder %s", st.Holders, err, id)
			}
		}
		for what, lock := range map[string]*pawl.Lock{"mutex": client.Mutex(x), "reader": client.ReadLock(x), "semaphore": client.Semaphore(x, 5)} {
			if _, err := storetest.Try(ctx, lock); !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("%s while etcdctl holds: got %v, want ErrHeld", what, err)
			}
		}

		ours := acquireLater(t, client.Mutex(x))
		polltest.Until(t, "a claim of ours in the queue", func() bool {
			st, err := client.Inspect(ctx, x)
			return err == nil && st.Waiting == 1
		})
		next := startPeer(t, etcdctl, server.Addr, x)
		polltest.Until(t, "etcdctl in the queue behind it", func() bool {
			st, err := client.Inspect(ctx, x)
			return err == nil && st.Waiting == 2
		})
		theirs.release(t)
		lease := <-ours
		select {
		case key := <-next.key:
			t.Fatalf("etcdctl holds %s while we do", key)
		case <-time.After(300 * time.Millisecond): // long enough for etcdctl to get the lock, if it did not wait
		}
		if err := storetest.Release(ctx, lease); err != nil {
			t.Fatal(err)
		}
		next.holds(t)

		// A forced release frees the key, although etcdctl is not notified.
		st, err := client.Inspect(ctx, x)
		if err != nil || len(st.Holders) != 1 {
			t.Fatalf("got %+v, %v, want one holder", st.Holders, err)
		}
		if err := client.ForceRelease(ctx, x, st.Holders[0].ID, "maintenance"); err != nil {
			t.Fatal(err)
		}
		err = polltest.Grant(ctx, func() error {
			lease, err = client.Mutex(x).TryAcquire(ctx)
			return err
		})
		if err != nil {
			t.Fatalf("after the force: %v", err)
		}
		if err := storetest.Release(ctx, lease); err != nil {
			t.Fatal(err)
		}
	})
}

// etcdctl must wait until the last of pawl's readers has released.
func TestEtcdctlWaitsForReaders(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		etcdctl := testserver.EtcdProgram(t, "etcdctl", current)
		server, x := testserver.SharedEtcd(t, current), testserver.Unique()
		client := newClient(t, etcd.New(connect(t, server.Addr), nil), time.Minute)
		first, second := mustAcquire(t, client.ReadLock(x+"/1")), mustAcquire(t, client.ReadLock(x+"/1"))
		theirs := startPeer(t, etcdctl, server.Addr, x+"%2F1") // the lock's name as pawl escapes it in etcd
		polltest.Until(t, "etcdctl in the queue", func() bool {
			st, err := client.Inspect(t.Context(), x+"/1")
			return err == nil && st.Waiting == 1
		})
		for _, lease := range []*pawl.Lease{first, second} {
			select {
			case key := <-theirs.key:
				t.Fatalf("etcdctl holds %s while a reader does", key)
			case <-time.After(200 * time.Millisecond):
			}
			if err := storetest.Release(t.Context(), lease); err != nil {
				t.Fatal(err)
			}
		}
		theirs.holds(t)
	})
}

// Each holder creates and removes the same directory, so mkdir fails if two holders overlap.
func TestEtcdctlAndPawlContend(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		etcdctl := testserver.EtcdProgram(t, "etcdctl", current)
		server, x := testserver.SharedEtcd(t, current), testserver.Unique()
		client := newClient(t, etcd.New(connect(t, server.Addr), nil), time.Minute)
		dir := filepath.Join(t.TempDir(), "alone")
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				for range 8 {
					out, err := run(etcdctl, "--endpoints", server.Addr, "lock", x, "sh", "--", "-c", `mkdir "$0" && echo turn >>"$0.log" && sleep 0.01 && rmdir "$0"`, dir)
					if err != nil {
						t.Errorf("etcdctl: %v: %s", err, out)
					}
				}
			})
			all.Go(func() {
				for range 30 {
					err := storetest.Do(t.Context(), client.Mutex(x), func(context.Context, *pawl.Lease) error {
						if err := os.Mkdir(dir, 0o700); err != nil {
							return fmt.Errorf("not alone: %w", err)
						}
						time.Sleep(time.Millisecond)
						return os.Remove(dir)
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		log, err := os.ReadFile(dir + ".log")
		if got := strings.Count(string(log), "turn"); err != nil || got != 16 {
			t.Errorf("turns of etcdctl: got %d, %v, want 16", got, err)
		}
	})
}

// run runs etcdctl, and returns all that it prints.
func run(etcdctl string, args ...string) (string, error) {
	cmd := exec.Command(etcdctl, args...)
	cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	out, err := cmd.CombinedOutput()
	return string(out), err
}
