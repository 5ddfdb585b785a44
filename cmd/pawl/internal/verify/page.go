package verify

import (
	"cmp"
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/markup"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
)

//go:embed page.css
var style string

// maxPictures is the maximum number of pictures on a page. Each shows a violation or, if there are no
// violations, a lock.
const maxPictures = 20

// Page returns a self-contained HTML page that shows who held the lock around each violation. If there
// are no violations, it shows the first holds of each lock.
func (r *Result) Page(store string) []byte {
	holds, writes := r.Seen.Record()
	began := time.Now()
	for _, h := range holds {
		if h.Sent.Before(began) {
			began = h.Sent
		}
	}
	a := artist{holds: holds, writes: writes, began: began, ttl: r.TTL}
	p := page{
		Store: store, Sound: len(r.Violations) == 0, Took: r.Took.Round(time.Millisecond).String(),
		Acquired: r.Acquired, HandedOver: r.HandedOver, Refused: r.Refused, Early: r.Early,
		P50: r.Wait(0.5).Round(time.Millisecond).String(), P99: r.Wait(0.99).Round(time.Millisecond).String(), Violations: len(r.Violations),
	}
	for _, f := range []Fault{Pause, Delay, Loss, Outage} {
		p.Faults = append(p.Faults, fmt.Sprintf("%d %s", r.Faults[f], f))
	}
	for _, v := range r.Violations[:min(len(r.Violations), maxPictures)] {
		p.Pictures = append(p.Pictures, a.violation(v))
	}
	if p.Sound {
		p.Pictures = a.beginnings()
	}
	return p.html()
}

// A page is the data that [page.html] renders.
type page struct {
	Store                                            string
	Sound                                            bool
	Took, P50, P99                                   string
	Acquired, HandedOver, Refused, Early, Violations int
	Faults                                           []string
	Pictures                                         []picture
}

func (p *page) html() []byte {
	var w markup.Page
	class, verdict := "good", "Sound"
	if !p.Sound {
		class, verdict = "bad", "Broken"
	}
	w.Printf(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>%s: %s</title>
<style>
`, verdict, p.Store)
	w.WriteString(style + "</style>\n")
	w.Printf("<h1><span class=\"%s\">%s</span> %s</h1>\n<p class=\"soft\">", class, verdict, p.Store)
	if p.Sound {
		w.WriteString("No conflicting holders overlapped, tokens increased with every grant, and no write was accepted out of order.")
	} else {
		w.Printf("Violations of the lock guarantees: %d.", p.Violations)
	}
	w.Printf("</p>\n<dl>\n<dt>grants</dt><dd>%d in %s, including %d hand-overs between clients</dd>\n", p.Acquired, p.Took, p.HandedOver)
	w.Printf("<dt>waits</dt><dd>median %s, 99th percentile %s</dd>\n", p.P50, p.P99)
	w.Printf("<dt>faults</dt><dd>%s</dd>\n", strings.Join(p.Faults, ", "))
	w.Printf("<dt>late writes</dt><dd>%d rejected for a stale token</dd>\n", p.Refused)
	if p.Early > 0 {
		w.Printf("<dt>forgotten</dt><dd>%d locks that the store dropped before expiry</dd>\n", p.Early)
	}
	w.WriteString(`</dl>
<p class="legend"><span class="key" style="background:var(--hold);margin-left:0"></span>relies on the lock (labelled with the token's last digits)`)
	if !p.Sound {
		w.WriteString(`<span class="key" style="background:var(--bad)"></span>conflicting holders`)
	}
	w.WriteString(legend)
	for _, pic := range p.Pictures {
		pic.html(&w)
	}
	w.WriteString("</html>\n")
	return []byte(w.String())
}

const legend = `
<svg width="24" height="10" style="display:inline;margin-left:1em"><line class="asked" x2="24" y1="5" y2="5"/></svg> waiting for the lock
<svg width="10" height="10" style="display:inline;margin-left:1em"><circle class="yes" cx="5" cy="5" r="4"/></svg> an accepted write
<svg width="10" height="10" style="display:inline;margin-left:1em"><path class="no" d="M1 1l8 8M9 1l-8 8"/></svg> a rejected write</p>
`

// A picture shows one lock over a time interval, with a lane for each client. Lengths are in pixels.
type picture struct {
	Title, Text   string
	Width, Height int
	Lanes         []lane
	Bars          []bar
	Marks         []mark
	Ticks         []tick
	Clash         *bar // the interval in which conflicting holds overlapped
}

func (p *picture) html(w *markup.Page) {
	w.Printf("<section>\n<h2>%s</h2>\n", p.Title)
	if p.Text != "" {
		w.Printf("<p>%s</p>\n", p.Text)
	}
	w.Printf("<svg width=\"%d\" height=\"%d\" role=\"img\" aria-label=\"%s\">\n", p.Width, p.Height, p.Title)
	for _, t := range p.Ticks {
		w.Printf(`<line class="grid" x1="%v" x2="%v" y2="%d"/>`, t.X, t.X, p.Height)
		w.Printf("<text class=\"axis\" x=\"%v\" y=\"%d\" dx=\"3\" dy=\"-6\">%s</text>\n", t.X, p.Height, t.Text)
	}
	if c := p.Clash; c != nil {
		w.Printf("<rect class=\"clash\" x=\"%v\" width=\"%v\" height=\"%d\"/>\n", c.X, c.Width, p.Height)
	}
	for _, l := range p.Lanes {
		w.Printf("<text x=\"0\" y=\"%d\" dy=\"21\">%s</text>\n", l.Y, l.Name)
	}
	for _, b := range p.Bars {
		class := "hold"
		if b.Guilty {
			class = "guilty"
		}
		w.Printf(`<g transform="translate(0 %d)"><title>%s</title><line class="asked" x1="%v" x2="%v" y1="17" y2="17"/>`, b.Y, b.Tip, b.Asked, b.X)
		w.Printf(`<rect class="%s" x="%v" y="7" width="%v" height="20" rx="2"/>`, class, b.X, b.Width)
		if b.Label != "" {
			w.Printf(`<text x="%v" dx="5" y="21">%s</text>`, b.X, b.Label)
		}
		w.WriteString("</g>\n")
	}
	for _, m := range p.Marks {
		w.Printf(`<g transform="translate(%v %d)"><title>%s</title>`, m.X, m.Y, m.Tip)
		if m.Accepted {
			w.WriteString(`<circle class="yes" cy="27" r="4"/>`)
		} else {
			w.WriteString(`<path class="no" d="M-4 23l8 8M4 23l-8 8"/>`)
		}
		w.WriteString("</g>\n")
	}
	w.WriteString("</svg>\n</section>\n")
}

type (
	lane struct {
		Name string
		Y    int
	}
	bar struct {
		X, Width float64
		Y        int
		Asked    float64 // the x coordinate of the time when the acquire request was sent
		Guilty   bool
		Label    string
		Tip      string
	}
	mark struct {
		X        float64
		Y        int
		Accepted bool
		Tip      string
	}
	tick struct {
		X    float64
		Text string
	}
)

const (
	margin    = 90  // space for the lanes' names
	drawn     = 960 // the width of the time axis
	laneHigh  = 34
	axisHigh  = 26
	narrowest = 2
)

// An artist draws a history.
type artist struct {
	holds  []history.Hold
	writes []history.Write
	began  time.Time
	ttl    time.Duration
}

// Title returns a heading for v, with the lock's name and the kind of violation.
func Title(v history.Violation) string {
	what := v.Property
	switch what {
	case history.NoOverlap:
		what = "too many concurrent holders"
	case history.DistinctTokens:
		what = "the same token twice"
	case history.TokenOrder:
		what = "a lower token after a higher one"
	case history.FencedWrites:
		what = "a write out of order"
	case Forgotten:
		what = "dropped by the store before expiry"
	}
	return name(v.Key) + ": " + what
}

// name returns the last path segment of key. That segment is enough to identify a lock within a run.
func name(key string) string { return key[strings.LastIndex(key, "/")+1:] }

func (a *artist) violation(v history.Violation) picture {
	from, to := time.Time{}, time.Time{}
	widen := func(x, y time.Time) {
		if from.IsZero() || x.Before(from) {
			from = x
		}
		if y.After(to) {
			to = y
		}
	}
	for _, h := range v.Holds {
		widen(h.Sent, h.Until)
	}
	for _, w := range v.Writes {
		widen(w.At.Add(-a.ttl), w.At.Add(a.ttl))
	}
	room := to.Sub(from) / 8
	p := a.draw(v.Key, from.Add(-room), to.Add(room), v.Holds)
	p.Title, p.Text = Title(v), v.What
	if v.Property == history.NoOverlap {
		x, y := v.Holds[0], v.Holds[1]
		begin, end := latest(x.Answered, y.Answered), x.Until
		if y.Until.Before(end) {
			end = y.Until
		}
		scale := drawn / float64(to.Sub(from)+2*room)
		p.Clash = &bar{X: margin + float64(begin.Sub(from.Add(-room)))*scale, Width: max(narrowest, float64(end.Sub(begin))*scale)}
	}
	return p
}

func latest(x, y time.Time) time.Time {
	if x.After(y) {
		return x
	}
	return y
}

// beginnings returns a picture for each lock, up to maxPictures, that shows the first eight TTLs of the
// run.
func (a *artist) beginnings() []picture {
	var keys []string
	for _, h := range a.holds {
		if !slices.Contains(keys, h.Claim.Key) {
			keys = append(keys, h.Claim.Key)
		}
	}
	slices.Sort(keys)
	var all []picture
	for _, key := range keys[:min(len(keys), maxPictures)] {
		p := a.draw(key, a.began, a.began.Add(8*a.ttl), nil)
		p.Title = name(key)
		all = append(all, p)
	}
	return all
}

// draw returns a picture of the holds of key in the given time interval. It highlights the holds in the
// argument guilty, which are part of a violation.
func (a *artist) draw(key string, from, to time.Time, guilty []history.Hold) picture {
	p := picture{Width: margin + drawn + 10}
	scale := drawn / float64(to.Sub(from))
	at := func(t time.Time) float64 { return margin + min(max(0, float64(t.Sub(from))*scale), drawn) }
	var shown []history.Hold
	lanes := make(map[string]int)
	for _, h := range a.holds {
		if h.Claim.Key == key && h.Until.After(from) && h.Answered.Before(to) && h.Answered.Before(h.Until) {
			shown = append(shown, h)
			lanes[h.Claim.Label] = 0
		}
	}
	var names []string
	for name := range lanes {
		names = append(names, name)
	}
	slices.SortFunc(names, func(x, y string) int { return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y)) })
	for i, name := range names {
		lanes[name] = i * laneHigh
		p.Lanes = append(p.Lanes, lane{name, i * laneHigh})
	}
	p.Height = len(names)*laneHigh + axisHigh
	owner := make(map[uint64]string)
	for _, h := range shown {
		token := fmt.Sprint(h.Claim.Grant.Token)
		owner[h.Claim.Grant.Token] = h.Claim.Label
		x := at(h.Answered)
		b := bar{X: x, Width: max(narrowest, at(h.Until)-x), Y: lanes[h.Claim.Label], Asked: at(h.Sent), Label: "…" + token[max(0, len(token)-5):]}
		b.Guilty = slices.ContainsFunc(guilty, func(g history.Hold) bool { return g.Claim.ID == h.Claim.ID })
		if b.Width < 50 {
			b.Label = ""
		}
		b.Tip = fmt.Sprintf("%s, token %s, %d of %s: requested at %v, relied on from %v to %v", h.Claim.Label, token, h.Claim.Weight, unitsOf(h.Claim.Capacity),
			a.since(h.Sent), a.since(h.Answered), a.since(h.Until))
		p.Bars = append(p.Bars, b)
	}
	for _, w := range a.writes {
		name, ok := owner[w.Token]
		if w.Key != key || !ok || w.At.Before(from) || w.At.After(to) {
			continue
		}
		verdict := "rejected"
		if w.Accepted {
			verdict = "accepted"
		}
		p.Marks = append(p.Marks, mark{at(w.At), lanes[name], w.Accepted, fmt.Sprintf("a write with token %d, %s at %v", w.Token, verdict, a.since(w.At))})
	}
	step := time.Millisecond
	// Choose the distance between the ticks of the time axis: 1, 2, 5, 10, 20, 50 ms and so on, until the
	// axis is at most eight whole steps long.
	for i := 0; to.Sub(from)/step > 8; i++ {
		step = step * []time.Duration{4, 5, 4}[i%3] / 2
	}
	for t := from.Sub(a.began).Truncate(step) + step; t < to.Sub(a.began)-step/2; t += step {
		p.Ticks = append(p.Ticks, tick{at(a.began.Add(t)), t.String()})
	}
	return p
}

func (a *artist) since(t time.Time) time.Duration { return t.Sub(a.began).Round(time.Millisecond) }

func unitsOf(capacity int) string {
	if capacity == driver.Unlimited {
		return "any number"
	}
	return fmt.Sprint(capacity)
}
