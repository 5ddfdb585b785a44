package dashboard

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

const listedKeys = "[...document.querySelectorAll('td.key')].map(e => e.innerText).join()"

// lists waits until the list has these keys, in this order.
func (p *tab) lists(keys ...string) {
	p.t.Helper()
	p.until(fmt.Sprintf("%s == %q", listedKeys, strings.Join(keys, ",")))
}

// tap clicks a column's heading with the mouse, which works only if it is on the screen.
func (p *tab) tap(heading string) {
	p.t.Helper()
	p.until(fmt.Sprintf("window.heading = [...document.querySelectorAll('th button')].find(b => b.innerText == %q)", heading))
	var x, y float64
	_, err := fmt.Sscan(p.get("(r => `${r.x + r.width / 2} ${r.y + r.height / 2}`)(heading.getBoundingClientRect())"), &x, &y)
	p.must(err)
	p.do(chromedp.MouseClickXY(x, y))
}

// aged returns a site on which each key has been held for the given time.
func aged(t *testing.T, ages map[string]time.Duration) *site {
	t.Helper()
	store := posed{memory.New(nil), map[string]claim{}}
	s := start(t, store, serve.Operator)
	for key, age := range ages {
		label := "host-" + key + ":1"
		store.claims[label] = claim{age: age, left: 30 * time.Second}
		s.hold(t, key, label, time.Hour)
	}
	return s
}

func TestTheListSortsAtAnyWidth(t *testing.T) {
	ages := map[string]time.Duration{"old": time.Hour, "wanted": time.Minute}
	for i := range 298 {
		ages[fmt.Sprintf("job-%03d", i)] = time.Minute
	}
	s := aged(t, ages)
	s.hold(t, "wanted", "waiter:1", time.Hour)
	p := s.open(t, "", 1)
	p.see("300 locks")
	for _, width := range []int64{320, 820, 1280} {
		p.do(chromedp.EmulateViewport(width, 800))
		p.until(fmt.Sprintf("innerWidth == %d", width))
		for _, sort := range [][2]string{{"Waiting", "wanted"}, {"Held for", "old"}, {"Key", "job-000"}} {
			p.tap(sort[0])
			p.until(fmt.Sprintf("document.querySelector('td.key').innerText == %q", sort[1]))
		}
	}
}

func TestTheOrderStandsInTheURLAndHasAnArrow(t *testing.T) {
	s := aged(t, map[string]time.Duration{"a": time.Minute, "b": time.Hour})
	p := s.open(t, "", 1)
	p.lists("a", "b")
	p.press("Held for")
	p.lists("b", "a")
	const arrows = "[...document.querySelectorAll('th button')].map(b => getComputedStyle(b, '::after').content[1]).join('')"
	if got, want := p.get("location.search + ' ' + "+arrows), "?sort=age ↕↓↕↕"; got != want {
		t.Errorf("got the URL and arrows %s, want %s", got, want)
	}

	p.do(chromedp.Reload())
	p.lists("b", "a")
	for _, link := range []string{"a", "host-a"} {
		p.follow(link)
		p.see("← All locks")
		p.get("history.back()")
		p.lists("b", "a")
		p.follow(link)
		p.follow("← All locks")
		p.lists("b", "a")
	}

	p.do(chromedp.Navigate(s.url + "?sort=constructor"))
	p.lists("a", "b")
}

// jittery is a store whose locks all have the same times, but for an error that changes with each scan.
// The first waiter is named after the scan.
type jittery struct {
	driver.Backend
	scans atomic.Int64
}

func (j *jittery) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	scan := j.scans.Add(1)
	return func(yield func(driver.Holder, error) bool) {
		for h, err := range j.Backend.List(ctx, prefix) {
			jitter := time.Duration((scan+int64(h.Key[0]))%3) * 300 * time.Millisecond
			h.Age, h.Left = time.Minute+jitter, time.Minute+jitter
			h.Waiting, h.NextLabel = 1, fmt.Sprint("scan-", scan)
			if !yield(h, err) {
				return
			}
		}
	}
}

func TestRowsWithEqualTimesKeepTheirPlaces(t *testing.T) {
	for _, order := range []string{"age", "left"} {
		t.Run(order, func(t *testing.T) {
			s := start(t, &jittery{Backend: memory.New(nil)}, serve.Operator)
			for _, key := range []string{"a", "b", "c"} {
				s.hold(t, key, "web-1:1", time.Hour)
			}
			p := s.open(t, "?sort="+order, 1)
			p.see("3 locks")
			first := p.get(listedKeys)
			for range 2 {
				const scan = "document.querySelector('td.waiting').innerText"
				p.until(fmt.Sprintf("%s != %q", scan, p.get(scan)))
				if got := p.get(listedKeys); got != first {
					t.Errorf("got the order %s after a scan, want %s as before", got, first)
				}
			}
		})
	}
}

func TestAFinishedJobIsNotTheOldestHolder(t *testing.T) {
	s := aged(t, map[string]time.Duration{"new": time.Minute, "old": time.Hour})
	s.backend.(posed).claims["cron:1"] = claim{age: 20 * time.Hour, left: time.Hour}
	c, _ := pawl.New(s.backend, &pawl.Options{Label: "cron:1"})
	defer c.Close()
	if _, err := c.Once("daily", 24*time.Hour).Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
		t.Fatal(err)
	}
	p := s.open(t, "?sort=age", 1)
	p.see("has ended")
	p.lists("old", "new", "daily")
}
