package dashboard

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/serve"
)

// failedRequest is what the console says about each error response.
const failedRequest = "Failed to load resource"

// stopReads holds up the next read of a key's page. The page then gets no more news, because it sends
// one read at a time.
func (s *site) stopReads(t *testing.T) {
	t.Helper()
	s.reads.shut(t)
	polltest.Until(t, "a read is held up", s.reads.arrived.Load)
}

func startRedis(t *testing.T) (*testserver.Redis, driver.Backend) {
	t.Helper()
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr, ContextTimeoutEnabled: true, ReadTimeout: -1})
	t.Cleanup(func() { rdb.Close() })
	b := goredis.New(rdb)
	t.Cleanup(func() { b.Close() })
	return server, b
}

// showsLastKnown waits until the page is marked as last known, and checks that it still has the holder,
// but claims no validity and offers no release.
func (p *tab) showsLastKnown(holder string) {
	p.t.Helper()
	p.until(fmt.Sprintf(`["This is the last known state, from ", %q].every(text => document.body.innerText.includes(text))
		&& (window.seen = { text: document.body.innerText, filter: getComputedStyle(document.querySelector(".card")).filter })`, holder))
	p.lacksIn(p.get("seen.text"), "valid", "Live", "holds this", "holds\t", "has held", "Force release", "Ask for release")
	if got := p.get("seen.filter"); got != "grayscale(1)" {
		p.t.Errorf("got a table with the filter %s, want a grey one", got)
	}
}

func TestTheListIsLastKnownWhileRedisIsDown(t *testing.T) {
	server, b := startRedis(t)
	s := start(t, b, serve.Operator)
	s.hold(t, "deploy", "web-1:1", time.Hour)
	list := s.open(t, "", 10)
	list.see("web-1")
	server.Kill()
	list.showsLastKnown("web-1")
	list.pictures("down-list")
}

func TestThePageOfAKeyClaimsNothingWithoutNews(t *testing.T) {
	for _, c := range []struct {
		name  string
		cause func(*testing.T, *site, *testserver.Redis, *tab)
	}{
		{"store down", func(_ *testing.T, _ *site, server *testserver.Redis, _ *tab) { server.Kill() }},
		{"server gone", func(_ *testing.T, s *site, _ *testserver.Redis, _ *tab) { s.stop() }},
		{"paused", func(_ *testing.T, _ *site, _ *testserver.Redis, p *tab) { p.press("Stop updates") }},
		{"no response", func(t *testing.T, s *site, _ *testserver.Redis, p *tab) {
			s.stopReads(t)
			p.get("window.skipped = 6000")
			p.see("The store or the server is slow to respond.")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			server, b := startRedis(t)
			s := start(t, b, serve.Operator)
			s.hold(t, "deploy", "web-1:1", time.Hour)
			p := s.open(t, "?key=deploy", 10, failedRequest)
			p.see("Its lease is valid")
			p.see("Force release")
			c.cause(t, s, server, p)
			p.showsLastKnown("At the last update, web-1:1 held this key.")
			p.pictures(strings.ReplaceAll(c.name, " ", "-"))
		})
	}
}

func TestThePageOfAKeyIsNotLiveForLongerThanItsLease(t *testing.T) {
	s := start(t, posed{memory.New(nil), map[string]claim{"web-1:1": {left: 4 * time.Second}}}, serve.Operator)
	s.hold(t, "deploy", "web-1:1", time.Hour)
	p := s.open(t, "?key=deploy", 10)
	p.see("Force release")
	s.stopReads(t)
	p.get("window.skipped = 4001")
	p.showsLastKnown("web-1")
}

func TestAnOpenDialogOffersNoReleaseUntilTheStoreIsBack(t *testing.T) {
	b := &backendtest.Faulty{Backend: memory.New(nil)}
	s := start(t, b, serve.Operator)
	s.hold(t, "deploy", "web-1:1", time.Hour)
	p := s.open(t, "?key=deploy", 10, failedRequest)
	p.fill("Force release", "it hangs")
	b.Fail(driver.ErrRefused)
	p.see("The store memory is unavailable. Who holds the key now is unknown.")
	p.until("document.querySelector('dialog [type=submit]').disabled")
	p.pictures("down-dialog")

	b.Heal()
	p.see("Its lease is valid")
	p.lacks("last known", "unavailable")
	p.press("Force release")
	p.see("Released by force")
}

func TestAListWithoutNewsIsLastKnown(t *testing.T) {
	var store gate
	s := start(t, &backendtest.Faulty{Backend: memory.New(nil), Before: func(ctx context.Context, _ backendtest.Op) error { return store.pass(ctx) }}, serve.Operator)
	s.hold(t, "deploy", "web-1:1", time.Hour)
	p := s.open(t, "", 10)
	p.see("web-1")
	open := store.shut(t)
	p.get("window.skipping = setInterval(() => window.skipped += 60000, 100)") // one step may be too few, if news is on its way
	p.showsLastKnown("web-1")

	p.get("clearInterval(window.skipping)")
	open()
	p.see("Live")
}

func TestAQuorumIsLiveWithoutAMinority(t *testing.T) {
	for name, fault := range map[string]backendtest.Hook{
		"down": func(context.Context, backendtest.Op) error { return driver.ErrRefused },
		"stalled": func(ctx context.Context, _ backendtest.Op) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			q, err := quorum.New([]quorum.Node{
				{Name: "a", Backend: memory.New(nil)},
				{Name: "b", Backend: memory.New(nil)},
				{Name: "c", Backend: &backendtest.Faulty{Backend: memory.New(nil), Before: fault}},
			}, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { q.Close() })
			s := start(t, q, serve.Operator)
			s.post(t, "v1/acquire", `{"key":"deploy","label":"web-1:1","ttl_ms":60000,"wait_ms":30000}`)
			p := s.open(t, "", 10, failedRequest)
			p.until("document.querySelector('.live .on') && document.querySelector('main:not(.stale) .lease')")
			p.follow("deploy")
			p.see("Its lease is valid")
			p.see("Force release")
		})
	}
}

func TestAStalledStoreGetsOneTrueMessage(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the server's timeouts")
	}
	server, b := startRedis(t)
	s := start(t, b, serve.Operator)
	for i := range 3 {
		s.hold(t, fmt.Sprint("job/", i), "web-1:1", time.Hour)
	}
	server.Do("CLIENT", "PAUSE", "600000", "ALL")
	p := s.open(t, "", 1)
	p.until("document.querySelector('.problem').innerText")
	if got, want := p.get("document.querySelector('.problem').innerText"), "The store redis did not answer in time."; got != want {
		t.Errorf("got the message %q, want %q", got, want)
	}
	p.lacks("Loading", "Nobody")
	p.pictures("stalled")
	server.Kill() // or closing the backend would wait for it
}

func TestAForbiddenKeyGetsOneTrueMessage(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.hold(t, "prod/deploy", "web-1:1", time.Hour)
	s.hold(t, "test/deploy", "web-2:2", time.Hour)
	p := s.open(t, "?key=prod/deploy", 10, "403 (Forbidden)")
	p.see("web-1")
	s.prefix.Store("test/")
	for range 2 { // first the user loses the key, and then opens it
		p.see(`You have no permission for this key: use a key that begins with one of ["test/"], or ask for more permissions.`)
		p.lacks("Loading", "web-1", "last known")
		p.do(chromedp.Reload())
	}
	p.see("no permission")
	p.pictures("forbidden")

	p.follow("← All locks")
	p.see("web-2")
	p.lacks("no permission", "web-1")
	s.prefix.Store("prod/")
	p.see("web-1")
	p.lacks("web-2", "No connection")
}

func TestTheRowsGoWithTheLogin(t *testing.T) {
	for name, query := range map[string]string{"list": "", "key": "?key=deploy"} {
		t.Run(name, func(t *testing.T) {
			s := start(t, memory.New(nil), serve.Operator)
			s.hold(t, "deploy", "web-1:1", time.Hour)
			p := s.open(t, "healthz", 10, failedRequest)
			s.password.Store(true)
			p.do(chromedp.Navigate(strings.Replace(s.url, "//", "//ops:secret@", 1) + query))
			p.see("web-1")

			s.role.Store(nobody)
			p.see("Your login is no longer valid.")
			p.lacks("web-1", "No connection", "Live")
			p.pictures("login")
			p.see("Log in again")
		})
	}
}
