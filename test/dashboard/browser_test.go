package dashboard

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/serve"
)

// browser is shared by all tests, because it takes a second to start.
var browser context.Context

func TestMain(m *testing.M) {
	flag.Parse()
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		// The first start on a busy machine is slow.
		chromedp.WSURLReadTimeout(3*time.Minute),
		// No flag turns off all requests of Chromium to Google, so let it find no host but ours.
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"), chromedp.Flag("no-proxy-server", true),
		chromedp.ExecPath("chromium"), chromedp.NoSandbox)...) // the sandbox does not work as root
	ctx, end := chromedp.NewContext(ctx)
	browser = ctx
	code := m.Run()
	end()
	stop()
	os.Exit(code)
}

// A site is a server that has the dashboard under the path /x/y/.
type site struct {
	backend  driver.Backend
	url      string
	requests atomic.Int64
	stop     func()

	role     atomic.Value // the serve.Role of the user
	prefix   atomic.Value // the string with which the user's keys begin
	password atomic.Bool  // whether the user must send a password
	reads    gate         // holds up the page's reads of a key, on their way to the server
	posts    gate         // the same for its release requests and forced releases
}

// A gate holds up its callers while it is shut.
type gate struct {
	opened  atomic.Pointer[chan struct{}]
	arrived atomic.Bool // a caller has come since it was shut
}

// shut shuts g, and returns a function that opens it. The end of the test opens it too.
func (g *gate) shut(t *testing.T) (open func()) {
	opened := make(chan struct{})
	g.opened.Store(&opened)
	open = sync.OnceFunc(func() { close(opened) })
	t.Cleanup(open)
	return open
}

func (g *gate) pass(ctx context.Context) error {
	opened := g.opened.Load()
	if opened == nil {
		return nil
	}
	g.arrived.Store(true)
	select {
	case <-*opened:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *site) authorize(r *http.Request) (string, serve.Role) {
	if _, _, sent := r.BasicAuth(); s.password.Load() && !sent {
		return "", nobody
	}
	return "ops", s.role.Load().(serve.Role)
}

// nobody is the role of a user without a valid login.
var nobody serve.Role

// urls are the store URLs that the dashboard shows, by backend name.
var urls = map[string]string{"redis": "redis://locks.example.com:6379/0"}

func start(t *testing.T, b driver.Backend, role serve.Role) *site {
	t.Helper()
	testserver.Require(t, "chromium", "chromium")
	if err := chromedp.Do(browser); err != nil { // starts the browser on first use
		t.Fatal(err)
	}
	s := &site{backend: b}
	s.role.Store(role)
	s.prefix.Store("")
	h, err := serve.New(b, &serve.Options{
		StoreURL:  urls[b.Traits().Name],
		Authorize: s.authorize,
		Prefixes:  func(string) []string { return []string{s.prefix.Load().(string)} },
		Log:       slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		if strings.HasSuffix(r.URL.Path, "/v1/lock") && s.reads.pass(r.Context()) != nil {
			return
		}
		if r.Method == http.MethodPost && s.posts.pass(r.Context()) != nil {
			return
		}
		http.StripPrefix("/x/y", h).ServeHTTP(w, r)
	}))
	s.url = server.URL + "/x/y/"
	s.stop = func() {
		_ = h.Close()
		server.Close()
	}
	t.Cleanup(s.stop)
	return s
}

// hold acquires key for a holder with this label, or queues for it. The claim is never renewed.
func (s *site) hold(t *testing.T, key, label string, ttl time.Duration) driver.Claim {
	t.Helper()
	c := driver.Claim{Key: key, ID: driver.NewIdentity(label).Next(), Label: label, Weight: 1, Capacity: 1, TTL: ttl, Queue: true}
	s.ask(t, c)
	return c
}

// share is like hold, but acquires one of the key's slots.
func (s *site) share(t *testing.T, key, label string, slots int) {
	t.Helper()
	s.ask(t, driver.Claim{Key: key, ID: driver.NewIdentity(label).Next(), Label: label, Weight: 1, Capacity: slots, TTL: time.Hour, Queue: true})
}

func (s *site) ask(t *testing.T, c driver.Claim) {
	t.Helper()
	if _, err := s.backend.Acquire(t.Context(), c); err != nil && !errors.Is(err, driver.ErrHeld) {
		t.Fatal(err)
	}
}

// holder returns the label of the process that holds key.
func (s *site) holder(t *testing.T, key string) string {
	t.Helper()
	state, err := s.backend.Inspect(t.Context(), key, driver.Query{Limit: 1, AllowStale: true})
	if err != nil {
		t.Fatal(err)
	}
	if len(state.Holders) == 0 || !state.Holders[0].Held {
		return ""
	}
	return state.Holders[0].Label
}

// A tab is a browser tab that shows a site's dashboard.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// open opens a tab whose timers are sped up by the factor faster. Its clocks move only with
// window.skipped, so that a busy machine does not make the page stale. The test fails if the page
// writes a console message that is not in expected. It also fails if the page violates its
// Content-Security-Policy.
func (s *site) open(t *testing.T, query string, faster int, expected ...string) *tab {
	t.Helper()
	ctx, end := chromedp.NewContext(browser)
	ctx, stop := context.WithTimeout(ctx, 5*time.Minute) // in case the browser hangs
	messages, read := chromedp.Console(ctx), make(chan struct{})
	go func() {
		defer close(read)
		for m, err := range messages {
			if err != nil {
				return
			}
			known := false
			for _, e := range expected {
				known = known || strings.Contains(m.Text, e)
			}
			if !known {
				t.Errorf("the console says %s, at %s:%d", m, m.URL, m.Line)
			}
		}
	}()
	t.Cleanup(func() {
		end()
		stop()
		<-read
	})
	p := &tab{t, ctx}
	_, err := chromedp.Call(ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{
		Source: fmt.Sprintf(`{
			const faster = %d, { setTimeout, setInterval } = window, began = Date.now();
			window.skipped = 0;
			window.setTimeout = (f, ms) => setTimeout(f, ms / faster);
			window.setInterval = (f, ms) => setInterval(f, ms / faster);
			performance.now = () => window.skipped;
			Date.now = () => began + window.skipped;
		}`, faster),
	})
	p.must(err)
	p.do(chromedp.Navigate(s.url + query))
	return p
}

func (p *tab) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	p.must(chromedp.Do(p.ctx, steps...))
}

// until waits until a JavaScript condition is true.
func (p *tab) until(condition string) {
	p.t.Helper()
	ctx, stop := context.WithTimeout(p.ctx, 2*time.Minute) // shorter than the tab's timeout, so that a failure can still print the page
	defer stop()
	// Just after a navigation, chromedp.Poll may still address the previous document, and fail.
	wait := "(async () => { while (!(" + condition + ")) await new Promise(requestAnimationFrame); return true })()"
	if _, err := chromedp.Run(ctx, chromedp.Evaluate[bool](wait, chromedp.EvalAwaitPromise)); err != nil {
		p.t.Fatalf("%s: %v. The page says:\n%s", condition, err, p.get("document.body.innerText"))
	}
}

// see waits until the page shows text.
func (p *tab) see(text string) {
	p.t.Helper()
	p.until(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

// get evaluates a JavaScript expression, and returns its value as a string. It awaits a promise.
func (p *tab) get(expression string) string {
	p.t.Helper()
	v, err := chromedp.Run(p.ctx, chromedp.Evaluate[string]("(async () => String(await ("+expression+")))()", chromedp.EvalAwaitPromise))
	p.must(err)
	return v
}

// pass waits until d has elapsed for the page's timers.
func (p *tab) pass(d time.Duration) {
	p.t.Helper()
	p.get(fmt.Sprintf("new Promise(done => setTimeout(done, %d))", d.Milliseconds()))
}

// press clicks the button with this text, as soon as it is enabled.
func (p *tab) press(text string) {
	p.t.Helper()
	p.until(fmt.Sprintf(`[...(document.querySelector('dialog') || document).querySelectorAll('button:enabled')]
		.some(b => b.innerText == %q && (b.click(), true))`, text))
}

// fill opens the dialog of an action, and types a reason.
func (p *tab) fill(action, reason string) {
	p.t.Helper()
	p.press(action)
	p.until("document.activeElement.id == 'reason'")
	p.keys(reason)
}

// follow clicks the link with this text.
func (p *tab) follow(text string) {
	p.t.Helper()
	p.until(fmt.Sprintf("[...document.links].some(a => a.textContent == %q && (a.click(), true))", text))
}

// lacks fails the test if the page shows one of the texts.
func (p *tab) lacks(texts ...string) {
	p.t.Helper()
	p.lacksIn(p.get("document.body.innerText"), texts...)
}

func (p *tab) lacksIn(page string, texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		if strings.Contains(page, text) {
			p.t.Errorf("got a page that says %q, want it not to:\n%s", text, page)
		}
	}
}

// keys types text, or presses keys of package kb.
func (p *tab) keys(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}
