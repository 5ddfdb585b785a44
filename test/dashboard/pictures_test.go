package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"iter"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

var pictures = flag.String("pictures", "", "write pictures of the dashboard to this `folder`")

// A claim describes a holder or waiter in a screenshot, with a fixed age and remaining TTL.
type claim struct {
	key, label string
	age, left  time.Duration
}

// posed is a backend that reports a fixed age and TTL for each claim, by its label, to keep
// screenshots stable.
type posed struct {
	driver.Backend
	claims map[string]claim
}

func (p posed) Traits() driver.Traits {
	t := p.Backend.Traits()
	t.Name = "redis"
	return t
}

func (p posed) pose(h *driver.Holder) {
	c := p.claims[h.Label]
	h.Age, h.Left, h.TTL = c.age, c.left, 30*time.Second
}

func (p posed) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	s, err := p.Backend.Inspect(ctx, key, q)
	for i := range s.Holders {
		p.pose(&s.Holders[i])
	}
	return s, err
}

func (p posed) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		for h, err := range p.Backend.List(ctx, prefix) {
			p.pose(&h)
			if !yield(h, err) {
				return
			}
		}
	}
}

func TestPictures(t *testing.T) {
	if *pictures == "" {
		t.Skip("-pictures names no folder")
	}
	few := []claim{
		{"deploy/shop", `alice@web-3:4711 cmd=deploy.sh reason="release 2.41"`, 6 * time.Minute, 24 * time.Second},
		{"deploy/shop", "bob@web-4:812 cmd=deploy.sh", 4 * time.Minute, 22 * time.Second},
		{"deploy/shop", "ci@build-1:20514 cmd=deploy.sh", 95 * time.Second, 28 * time.Second},
		{"reports/nightly", "cron-2:1290", 131 * time.Minute, 7 * time.Second},
		{"reports/nightly", "cron-1:977", 11 * time.Minute, 21 * time.Second},
	}
	slots := map[string]int{"builds": 3, "catalog": driver.Unlimited}
	few = append(few,
		claim{"builds", "ci@build-1:3301", 8 * time.Minute, 26 * time.Second},
		claim{"builds", "ci@build-2:518", 3 * time.Minute, 21 * time.Second},
		claim{"builds", "ci@build-3:7740", 40 * time.Second, 29 * time.Second},
		claim{"builds", "ci@build-4:162", 12 * time.Second, 27 * time.Second},
		claim{"catalog", "search-1:2210", 50 * time.Second, 23 * time.Second},
		claim{"catalog", "10.0.4.17", 4 * time.Second, 26 * time.Second})
	odd := []claim{
		{strings.Repeat("a-very-long-key/", 32), strings.Repeat("x", 300), time.Second, 29 * time.Second},
		{"🐾🔒👩‍👩‍👧‍👦🇧🇷", "émile@höst:3", 5000 * time.Hour, 21 * time.Second},
		{"<script>alert(1)</script><b>&amp;", "<img src=x onerror=alert(1)>", 90 * time.Minute, 0},
		{"never/ends", "host-1:2", 0, -1},
	}
	var many []claim
	for i := range 3000 {
		many = append(many, claim{fmt.Sprintf("order/%05d", i*37), fmt.Sprintf("worker-%d:%d", i%40, 1000+i), time.Duration(i) * time.Second, time.Duration(20+i%10) * time.Second})
	}
	const force, ask = "Force release", "Ask for release"
	take := func(s *site) {
		state, err := s.backend.Inspect(t.Context(), "deploy/shop", driver.Query{Limit: 1, AllowStale: true})
		if err != nil {
			t.Fatal(err)
		}
		body, _ := json.Marshal(map[string]string{"key": "deploy/shop", "holder": state.Holders[0].ID, "why": "it hangs since the release"})
		answer, err := http.Post(s.url+"v1/force-release", "application/json", bytes.NewReader(body))
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatal(answer, err)
		}
		answer.Body.Close()
	}
	for _, picture := range []struct {
		name, query string
		claims      []claim
		role        serve.Role
		press       string        // a button to click
		then        func(s *site) // runs after the click
		see         string        // the text that the page must show afterwards
	}{
		{name: "few", claims: few},
		{name: "none"},
		{name: "odd", claims: odd},
		{name: "many", claims: many, role: serve.Viewer},
		{name: "host", claims: few, query: "?host=web-3"},
		{name: "key", claims: few, query: "?key=deploy/shop"},
		{name: "slots", claims: few, query: "?key=builds"},
		{name: "late", claims: few, query: "?key=reports/nightly"},
		{name: "long", claims: odd, query: "?key=" + odd[0].key},
		{name: "free", query: "?key=free"},
		{name: "ask", claims: few, query: "?key=deploy/shop", press: ask},
		{name: "force", claims: few, query: "?key=deploy/shop", press: force},
		{name: "lost", claims: few[:1], query: "?key=deploy/shop", press: force, then: take, see: "The holder has gone"},
		{name: "ended", claims: few, then: take, see: "ops took it"},
	} {
		t.Run(picture.name, func(t *testing.T) {
			store := posed{memory.New(nil), map[string]claim{}}
			s := start(t, store, cmp.Or(picture.role, serve.Operator))
			for _, c := range picture.claims {
				store.claims[c.label] = c
				s.share(t, c.key, c.label, cmp.Or(slots[c.key], 1))
			}
			p := s.open(t, picture.query, 1)
			p.until("document.querySelector('.on') && document.querySelector('.lead').innerText && !document.body.innerText.includes('Asking')")
			if picture.press != "" {
				p.press(picture.press)
				p.until("document.querySelector('dialog')")
			}
			if picture.then != nil {
				picture.then(s)
				p.see(picture.see)
			}
			p.pictures(picture.name)
			if picture.name == "few" {
				p.do(chromedp.EmulateViewport(1200, 550, chromedp.EmulateScale(2)))
				p.picture("dashboard", "light")
			}
		})
	}
}

// pictures takes pictures of the page on a desktop, a tablet and a phone, if -pictures asks for any.
func (p *tab) pictures(name string) {
	p.t.Helper()
	if *pictures == "" {
		return
	}
	for _, wide := range []int64{1280, 820, 390} {
		p.do(chromedp.EmulateViewport(wide, 860))
		p.until(fmt.Sprintf("document.documentElement.scrollWidth <= %d", wide))
		p.picture(fmt.Sprintf("%s-%d-light", name, wide), "light")
		p.picture(fmt.Sprintf("%s-%d-dark", name, wide), "dark")
	}
}

func (p *tab) picture(name, scheme string) {
	p.t.Helper()
	_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
	p.must(err)
	png, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	p.must(err)
	p.must(os.WriteFile(filepath.Join(*pictures, name+".png"), png, 0o644))
}
