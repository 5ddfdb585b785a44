package dashboard

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
	"github.com/pawlock/pawl/sqlstore"
)

// fillRow is like fill, for the button in the row of the holder with this label.
func (p *tab) fillRow(label, action, reason string) {
	p.t.Helper()
	p.until(fmt.Sprintf(`[...document.querySelectorAll('tr:has(.who[title=%q]) button')].some(b => b.innerText == %q && (b.focus(), b.click(), true))`, label, action))
	p.until("document.activeElement.id == 'reason'")
	p.keys(reason)
}

// shareAll lets n holders, named web-1:1 and so on, share key.
func (s *site) shareAll(t *testing.T, key string, n, slots int) {
	t.Helper()
	for i := range n {
		s.share(t, key, fmt.Sprintf("web-%d:1", i+1), slots)
	}
}

// noticed returns the labels of the holders for which the store has a notice.
func (s *site) noticed(t *testing.T, key string) (labels []string) {
	t.Helper()
	state, err := s.backend.Inspect(t.Context(), key, driver.Query{Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range state.Notices {
		id, _ := driver.ParseID(n.Holder)
		labels = append(labels, id.Label)
	}
	return labels
}

func TestTheDialogSaysWhoGetsTheKeyAfterAForcedRelease(t *testing.T) {
	const granted = "The next client in the queue gets the key immediately."
	for _, tt := range []struct {
		name           string
		holders, slots int
		waiterWeight   int
		want           string
	}{
		{"a writer behind two readers", 2, driver.Unlimited, driver.Unlimited, "next:1 is next in the queue, but keeps waiting, because web-2:1 still holds the key."},
		{"a writer behind one reader", 1, driver.Unlimited, driver.Unlimited, granted},
		{"a waiter for one slot", 3, 3, 1, granted},
		{"a waiter for two slots", 6, 6, 2, "keeps waiting, because web-2:1, web-3:1, web-4:1, and 2 others still hold the key."},
		{"no waiter", 3, 3, 0, "web-2:1 and web-3:1 still hold the key."},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := start(t, memory.New(nil), serve.Operator)
			s.shareAll(t, "k", tt.holders, tt.slots)
			if tt.waiterWeight > 0 {
				s.ask(t, driver.Claim{Key: "k", ID: driver.NewIdentity("next:1").Next(), Label: "next:1", Weight: tt.waiterWeight, Capacity: tt.slots, TTL: time.Hour, Queue: true})
			}
			p := s.open(t, "?key=k", 1)
			p.fillRow("web-1:1", "Force release", "")
			p.see(tt.want)
			if tt.want != granted {
				p.lacks("immediately")
			}
		})
	}
}

func TestEachHolderOfALargeSemaphoreIsCountedAndCanBeForced(t *testing.T) {
	_, b := startRedis(t)
	s := start(t, b, serve.Operator)
	s.shareAll(t, "pool", 120, 120)
	s.share(t, "pool", "next:1", 120)
	p := s.open(t, "?key=pool", 1)
	p.see("120 clients share this key. It is a semaphore, and 120 of 120 slots are taken.")
	p.see("next:1")
	p.press("Show more holders")
	p.fillRow("web-120:1", "Force release", "it hangs"+kb.Enter)
	p.see("Released by force. web-120:1 no longer has pool.")
}

func TestARequestToManyHoldersSaysHowManyItHasReached(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.shareAll(t, "pool", 20, 20)
	p := s.open(t, "?key=pool", 1)
	p.fill("Ask all for release", "a rebuild"+kb.Enter)
	p.see(fmt.Sprintf("Of the 20 clients, only %d could be asked.", driver.MaxNotices))
	if got := s.noticed(t, "pool"); len(got) != driver.MaxNotices {
		t.Errorf("got requests for %v, want %d", got, driver.MaxNotices)
	}
}

func TestOneHolderOfASemaphoreCanBeAskedAlone(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.shareAll(t, "pool", 3, 3)
	p := s.open(t, "?key=pool", 1)
	p.fillRow("web-2:1", "Ask for release", "a rebuild"+kb.Enter)
	p.see("Release requested. web-2:1 is notified")
	p.pictures("ask-one")
	if got := s.noticed(t, "pool"); len(got) != 1 || got[0] != "web-2:1" {
		t.Errorf("got requests for %v, want one for web-2:1", got)
	}
}

func TestALabelOfSeveralWordsIsShownWhole(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.hold(t, "k", "billing worker 2", time.Hour)
	s.hold(t, "k", "billing worker 3", time.Hour)
	p := s.open(t, "", 10)
	p.see("billing worker 3")
	p.follow("k")
	p.fill("Force release", "it hangs"+kb.Enter)
	p.see("Released by force. billing worker 2 no longer has k.")
	p.see("ops took it by force from billing worker 2: it hangs")
	p.follow("← All locks")
	p.see("ops took it from billing worker 2: it hangs")
}

func TestTheListShowsTheHolderThatIsInTrouble(t *testing.T) {
	s := start(t, lagging{memory.New(nil), "web-7:1"}, serve.Viewer)
	s.shareAll(t, "pool", 8, 8)
	p := s.open(t, "", 1)
	p.see("and 3 more holders")
	const want = "web-1:1,web-2:1,web-3:1,web-4:1,web-7:1"
	if got := p.get(`[...document.querySelectorAll('.who')].map(e => e.innerText)`); got != want {
		t.Errorf("got the holders %s, want %s", got, want)
	}
}

// A lagging store lists the holder with this label as if it had missed its renewals.
type lagging struct {
	driver.Backend
	label string
}

func (b lagging) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		for h, err := range b.Backend.List(ctx, prefix) {
			if h.Label == b.label {
				h.Left = h.TTL / 10
			}
			if !yield(h, err) {
				return
			}
		}
	}
}

func TestTheListKeepsItsPlaceWhileALockIsOpen(t *testing.T) {
	s := start(t, memory.New(nil), serve.Viewer)
	for i := range 250 {
		s.hold(t, fmt.Sprintf("order/%03d", i+1), "web:1", time.Hour)
	}
	p := s.open(t, "", 1)
	p.see("in memory, read only") // this line arrives by itself, and moves the list down
	p.press("Show 100 more")
	p.see("order/180")
	place := p.get(`(document.querySelector('a[title="order/180"]').scrollIntoView(), scrollY)`)

	for _, back := range []func(){func() { p.get("history.back()") }, func() { p.follow("← All locks") }} {
		p.follow("order/180")
		p.see("has held this key")
		back()
		p.see("Showing the first 200")
		p.until("scrollY == " + place + " && document.activeElement.title == 'order/180'")
	}

	p.get(`document.getElementById("prefix").focus()`)
	p.keys("order")
	p.see("Showing the first 100")
}

func TestAFinishedJobSaysWhenItBegan(t *testing.T) {
	b := memory.New(nil)
	s := start(t, b, serve.Viewer)
	c, _ := pawl.New(b, nil)
	defer c.Close()
	if _, err := c.Once("nightly", 24*time.Hour).Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
		t.Fatal(err)
	}
	p := s.open(t, "", 1)
	p.do(chromedp.EmulateViewport(1280, 800))
	p.until(`/^began \d+ \w+ ago$/.test(document.querySelector('td.age')?.innerText)`)
}

func TestOnAPhoneEachButtonFitsAFinger(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.shareAll(t, "pool", 2, 2)
	p := s.open(t, "", 1)
	p.do(chromedp.EmulateViewport(390, 800))
	check := func() {
		t.Helper()
		if got := p.get(`[...document.querySelectorAll('button')].filter(b => b.offsetHeight < 44).map(b => b.innerText)`); got != "" {
			t.Errorf("got buttons below 44 px: %s", got)
		}
	}
	p.see("2 of 2")
	check()
	p.follow("pool")
	p.fill("Force release", "")
	check()
}

func TestTheFocusReturnsIfTheDialogsButtonHasGone(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	first := s.hold(t, "k", "web-1:1", time.Hour)
	p := s.open(t, "?key=k", 10)
	p.fillRow("web-1:1", "Force release", "")
	if err := s.backend.Release(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	s.hold(t, "k", "web-2:1", time.Hour)
	p.see("The holder has changed.")
	p.keys(kb.Escape)
	p.until("document.activeElement.id == 'title'")
}

func TestThePageOfALockOnPostgreSQL(t *testing.T) {
	db, err := sql.Open("pgx", "postgres://postgres@"+testserver.StartPostgres(t).Addr+"/postgres?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if err := sqlstore.Migrate(t.Context(), db, sqlstore.PostgreSQL); err != nil {
		t.Fatal(err)
	}
	s := start(t, sqlstore.New(db, sqlstore.PostgreSQL), serve.Operator)
	s.shareAll(t, "catalog", 2, driver.Unlimited)
	s.share(t, "catalog", "writer:1", 1)
	p := s.open(t, "?key=catalog", 10)
	p.see("2 readers share this key.")
	p.see("writer:1 is first and needs exclusive access")
	p.fillRow("web-2:1", "Force release", "it hangs")
	p.see("because web-1:1 still holds the key")
	p.keys(kb.Enter)
	p.see("ops took it by force from web-2:1: it hangs")
	p.see("web-1:1 has held this key")
}
