package dashboard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/serve"
	"github.com/pawlock/pawl/storeurl"
)

const newLocksWait = "New locks wait, because "

func openStore(t *testing.T, url string) driver.Backend {
	t.Helper()
	b, err := storeurl.Open(url, goredis.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func newClient(t *testing.T, url, label string) *pawl.Client {
	t.Helper()
	c, err := pawl.New(openStore(t, url), &pawl.Options{Label: label})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// holdDeploy lets a client of its own hold the key "deploy" until the test ends.
func holdDeploy(t *testing.T, url string) {
	t.Helper()
	if _, err := newClient(t, url, "web-1:1").Mutex("deploy").Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func startRedlock(t *testing.T) (url string, servers []*testserver.Redis) {
	t.Helper()
	var addrs []string
	for range 3 {
		server := testserver.StartRedis(t, testserver.RedisOptions{})
		servers = append(servers, server)
		addrs = append(addrs, server.Addr)
	}
	return "redlock+redis://" + strings.Join(addrs, ","), servers
}

func restartEmpty(servers ...*testserver.Redis) {
	for _, server := range servers {
		server.Kill()
	}
	for _, server := range servers {
		server.Start()
	}
}

func TestThePageOfAKeyShowsThePauseAfterAnEmptyRestart(t *testing.T) {
	// Each function returns a store's URL, and the servers that must lose their data to pause "deploy".
	for name, startStore := range map[string]func(*testing.T) (string, []*testserver.Redis){
		"single": func(t *testing.T) (string, []*testserver.Redis) {
			server := testserver.StartRedis(t, testserver.RedisOptions{})
			return "redis://" + server.Addr, []*testserver.Redis{server}
		},
		"sentinel": func(t *testing.T) (string, []*testserver.Redis) {
			s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
			return s.URL(), s.Servers
		},
		"cluster": func(t *testing.T) (string, []*testserver.Redis) {
			c := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
			return "redis+cluster://" + strings.Join(c.Addrs(), ","), []*testserver.Redis{c.Master("lock:deploy")}
		},
		"redlock": func(t *testing.T) (string, []*testserver.Redis) {
			url, servers := startRedlock(t)
			return url, servers[:2]
		},
	} {
		t.Run(name, func(t *testing.T) {
			url, servers := startStore(t)
			s := start(t, openStore(t, url), serve.Operator)
			holdDeploy(t, url)
			p := s.open(t, "?key=deploy", 2, failedRequest)
			p.see("web-1:1 has held this key")
			p.lacks("quarantine")

			restartEmpty(servers...)
			p.see(newLocksWait)
			p.do(chromedp.Reload())
			p.see(newLocksWait)
			p.see("that holder may still be working")
			p.lacks("nobody is in its queue")
			p.pictures("paused-" + name)
			p.follow("← All locks")
			p.see("Search keys")
			p.see(newLocksWait)
			p.see("The store has no holder for any lock. If it has lost one, that holder may still be working.")
			p.lacks("Nobody holds")
		})
	}
}

func TestAPausedMinorityDelaysNobody(t *testing.T) {
	url, servers := startRedlock(t)
	holdDeploy(t, url)
	polltest.Until(t, "the lock is on the first server", func() bool { return servers[0].Do("EXISTS", "lock:deploy") == int64(1) })
	servers[0].Pause(10 * time.Minute)
	s := start(t, openStore(t, url), serve.Operator)

	const minority = "A majority of the servers still grants locks, although a server is in quarantine"
	p := s.open(t, "", 2, failedRequest)
	p.see(minority)
	p.follow("deploy")
	p.fill("Force release", "")
	p.see(minority)
	p.see("gets the key immediately")

	servers[1].Kill() // the majority now needs the paused server
	p.see(newLocksWait)
}

func TestWaitersKeepTheirOrderAfterAForcedReleaseDuringAPause(t *testing.T) {
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + server.Addr
	s := start(t, openStore(t, url), serve.Operator)
	holdDeploy(t, url)
	p := s.open(t, "?key=deploy", 2, failedRequest)

	served := make(chan string, 4)
	var want []string
	for i := range cap(served) {
		name := fmt.Sprintf("waiter-%d:1", i+1)
		want = append(want, name)
		lock := newClient(t, url, name).Mutex("deploy")
		go func() {
			if err := lock.Do(t.Context(), func(context.Context, *pawl.Lease) error {
				served <- name
				return nil
			}); err != nil && t.Context().Err() == nil {
				served <- err.Error()
			}
		}()
		p.see(name)
	}

	server.Pause(10 * time.Minute)
	server.Do("SAVE")
	server.Kill() // connected clients look for a pause only after a restart
	server.Start()
	p.do(chromedp.Reload())
	p.see(newLocksWait)
	p.fill("Force release", "it hangs")
	p.until(`/gets the key only when the store's pause ends, in up to [4-6]\d\d s\./.test(document.querySelector("dialog").innerText)`)
	p.lacks("immediately")
	p.pictures("paused-force")
	p.keys(kb.Enter)
	p.see("4 clients are waiting. The key is granted only when the store's pause ends")
	p.follow("← All locks")
	p.see("Keys that have waiters, but no holder in the store")
	p.until(`/4 waiting\s+deploy\s+first: waiter-1:1/.test(document.body.innerText)`)
	p.pictures("paused-queues")

	time.Sleep(3 * time.Second) // a woken waiter that does not keep its place loses it in this time
	if len(served) > 0 {
		t.Fatalf("got %s during the pause, want nobody served", <-served)
	}
	server.SkipPauses()
	polltest.Until(t, "all waiters are served", func() bool { return len(served) >= len(want) })
	if got := []string{<-served, <-served, <-served, <-served}; !slices.Equal(got, want) {
		t.Errorf("got the order %v, want %v", got, want)
	}
}
