package dashboard

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"slices"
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
		{"an empty queue", 1, 1, 0, "Nobody is in the queue. The next client that asks gets the key immediately."},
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
				p.lacks("The next client in the queue")
			}
			if tt.holders > 1 && tt.want != granted {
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

func TestARequestThatWouldPushOutAnUnheardOneIsRefused(t *testing.T) {
	_, b := startRedis(t)
	s := start(t, b, serve.Operator)
	s.shareAll(t, "pool", 20, 20)
	p := s.open(t, "?key=pool", 10, "409 (Conflict)")
	p.fill("Ask all for release", "a rebuild"+kb.Enter)
	p.see("only 16 could be asked")
	p.until("document.querySelectorAll('.asked').length == 16")
	asked := s.noticed(t, "pool")

	for i := 17; i <= 20; i++ {
		p.fillRow(fmt.Sprintf("web-%d:1", i), "Ask for release", "you too"+kb.Enter)
		p.until("document.querySelector('dialog').innerText.includes('The holder was not asked, because the store keeps only 16 release requests')")
		p.pictures("no-room")
		p.press("Close")
		p.until("!document.querySelector('dialog')")
		p.see("The release request for pool was refused.")
	}
	if got := s.noticed(t, "pool"); !slices.Equal(got, asked) {
		t.Errorf("got requests for %v, want the earlier ones, for %v", got, asked)
	}

	p.fillRow("web-1:1", "Force release", "it hangs"+kb.Enter)
	p.see("Released by force.")
	p.fillRow("web-17:1", "Ask for release", "you too"+kb.Enter)
	p.see("Release requested. web-17:1 is notified")
}

func TestARequestFarDownTheQueueHasAVisibleResult(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.shareAll(t, "pool", 120, 120)
	p := s.open(t, "?key=pool", 10)
	p.do(chromedp.EmulateViewport(1280, 800))
	p.press("Show more holders")
	p.fillRow("web-116:1", "Ask for release", "a rebuild"+kb.Enter)
	p.see("Release requested. web-116:1 is notified")
	for _, selector := range []string{".said", `tr:has(.who[title="web-116:1"]) .asked`} {
		p.until(fmt.Sprintf("(box => box?.top >= 0 && box.bottom <= innerHeight)(document.querySelector(%q)?.getBoundingClientRect())", selector))
	}
	if got := p.get("[...document.querySelectorAll('.asked')].map(e => e.innerText)"); got != "release requested" {
		t.Errorf("got the marks %q, want one", got)
	}
	p.pictures("far-down")
}

func TestTheTokenTellsApartHoldersWithOneLabel(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.share(t, "pool", "web:1", 2)
	s.share(t, "pool", "web:1", 2)
	state, err := s.backend.Inspect(t.Context(), "pool", driver.Query{Limit: 2})
	if err != nil {
		t.Fatal(err)
	}
	first, second := state.Holders[0].Grant.Token, state.Holders[1].Grant.Token

	p := s.open(t, "?key=pool", 10)
	p.fillRow("web:1", "Force release", "it hangs")
	p.see(fmt.Sprintf("Token\n%d", first))
	p.see(fmt.Sprintf("web:1 (token %d) still holds the key.", second))
	p.keys(kb.Enter)
	p.see(fmt.Sprintf("web:1 (token %d) has held this key", second))
	p.see(fmt.Sprintf("Released by force. web:1 (token %d) no longer has pool.", first))
	p.see("ops took it by force from web:1 (a former holder): it hangs")
	p.pictures("namesakes")
}

func TestTheDialogWarnsThatARunningJobCanRunAgain(t *testing.T) {
	b := memory.New(nil)
	s := start(t, b, serve.Operator)
	s.hold(t, "report", "cron@web-1:1 every=24h", 22*time.Hour) // the label of pawl once
	p := s.open(t, "?key=report", 10)
	p.fill("Force release", "")
	p.see("has not reported finishing. If you release its key, it can run a second time immediately.")
	p.pictures("running-once")

	// The store can't tell a running Once of a Go program from a mutex.
	c, _ := pawl.New(b, nil)
	defer c.Close()
	p = s.open(t, "?key=nightly", 10)
	_, err := c.Once("nightly", 24*time.Hour).Do(t.Context(), func(context.Context, *pawl.Lease) error {
		p.fill("Force release", "")
		p.see("If it is a job that runs once per period, that job can then run a second time.")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	p.press("Cancel")
	p.see("has ended.")
	p.fill("Force release", "")
	p.see("This job has ended. If you release its key, it can run a second time immediately.")
}

func TestManyHoldersHideNoWaiter(t *testing.T) {
	_, redis := startRedis(t)
	for _, b := range []driver.Backend{memory.New(nil), redis} {
		t.Run(b.Traits().Name, func(t *testing.T) {
			s := start(t, b, serve.Viewer)
			s.shareAll(t, "pool", 99+5, 99)
			p := s.open(t, "?key=pool", 1)
			p.see("5 clients are waiting")
			const want = "web-100:1,web-101:1,web-102:1,web-103:1,web-104:1"
			if got := p.get("[...document.querySelectorAll('.waits .who')].map(e => e.innerText)"); got != want {
				t.Errorf("got the waiters %s, want %s", got, want)
			}
			p.lacks("more waiting")
		})
	}
}

func TestEachClaimOfASemaphoreShowsItsWeight(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	for _, weight := range []int{3, 1, 2} {
		label := fmt.Sprintf("gpu-%d:1", weight)
		s.ask(t, driver.Claim{Key: "gpus", ID: driver.NewIdentity(label).Next(), Label: label, Weight: weight, Capacity: 5, TTL: time.Hour, Queue: true})
	}
	const weights = "[...document.querySelectorAll('.weight')].map(e => e.innerText).join()"
	p := s.open(t, "", 1)
	p.until(weights + " == 'weight 3,weight 1'")
	p.pictures("weights-list")
	p.follow("gpus")
	p.until(weights + " == 'weight 3,weight 1,weight 2'")
	p.pictures("weights")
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

func TestTheListKeepsItsPlaceAcrossAReload(t *testing.T) {
	s := start(t, memory.New(nil), serve.Viewer)
	for i := range 300 {
		s.hold(t, fmt.Sprintf("order/%03d", i+1), "web:1", time.Hour)
	}
	p := s.open(t, "", 1)
	p.see("in memory, read only") // this line arrives by itself, and moves the list down
	for _, last := range []string{"order/200", "order/300"} {
		p.press("Show 100 more")
		p.see(last)
	}
	place := p.get(`(document.querySelector('a[title="order/240"]').scrollIntoView(), scrollY)`)

	for _, back := range []func(){func() { p.get("history.back()") }, func() { p.follow("← All locks") }} {
		p.follow("order/240")
		p.see("has held this key")
		p.do(chromedp.Reload())
		p.see("in memory, read only")
		back()
		p.until("scrollY == " + place + " && document.activeElement.title == 'order/240'")
	}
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
