package dashboard

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

func (s *site) post(t *testing.T, path, body string) {
	t.Helper()
	r, _ := http.NewRequest("POST", s.url+path, strings.NewReader(body))
	r.Header = http.Header{"Content-Type": {"application/json"}, "Fleet-Lock-Protocol": {"true"}}
	answer, err := http.DefaultClient.Do(r)
	if err != nil || answer.StatusCode != 200 {
		t.Fatal(path, answer, err)
	}
	answer.Body.Close()
}

func TestHoldersThatNeverRenew(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.post(t, "terraform/a", `{"ID":"0b1c2d3e-0000-4000-8000-000000000001","Who":"eva"}`)
	s.post(t, "v1/pre-reboot", `{"client_params":{"id":"m1","group":"g"}}`)
	s.post(t, "v1/acquire", `{"key":"bill","every_ms":3600000}`)
	s.hold(t, "report", "eva@web:7 every=1h0m0s cmd=report", time.Hour)
	p := s.open(t, "", 1)
	p.see("4 locks")
	for key, text := range map[string]string{"terraform/a": "Terraform never renews", "fleetlock/g": "took the slot to reboot", "bill": "may have finished", "report": "may have finished"} {
		p.do(chromedp.Navigate(s.url + "?key=" + key))
		p.see(text)
		p.see("in memory") // the role comes with it
		if got := p.get("document.body.innerText"); strings.Contains(got, "Ask for release") == strings.Contains(got, "never renews") {
			t.Errorf("%s: only a holder that renews can be asked:\n%s", key, got)
		}
	}
}

func TestNoTextTurnsThePage(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	const odd, shown = "\u202e\u2067\u061c\u2028\u200b", "<U+202E><U+2067><U+061C><U+2028><U+200B>"
	for range 2 {
		s.hold(t, "k"+odd, "web"+odd+":1 "+odd, time.Hour)
	}
	s.post(t, "v1/ask", `{"key":"k`+odd+`","why":"`+odd+`"}`)
	p := s.open(t, "", 1)
	see := func(text string) {
		t.Helper()
		p.see(text)
		if got := p.get("document.documentElement.outerHTML"); strings.ContainsAny(got, odd) {
			t.Errorf("the page has such a character: %q", got)
		}
	}
	see("k" + shown)
	p.get("document.querySelector('td.key a').click()")
	see("web" + shown + ":1 has held")
	p.press("Force release")
	p.until("document.activeElement.id == 'reason'")
	see("Reason")
	p.keys("x" + kb.Enter)
	see("Released by force")
	p.do(chromedp.Navigate(s.url + "?prefix=" + url.QueryEscape(odd)))
	see("ops took it from web" + shown)
}
