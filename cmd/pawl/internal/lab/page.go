//go:build unix

package lab

import (
	_ "embed"
	"io"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/markup"
)

//go:embed page.css
var style string

// Page writes reports as one self-contained HTML page.
func Page(w io.Writer, reports []Report) error {
	var p page
	p.WriteString(`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>`)
	if len(reports) == 1 {
		p.Printf("%s · ", reports[0].Name)
	}
	p.WriteString("pawl lab</title>\n<style>\n" + style + `</style>
</head>
<body>
<main>
<h1>What happens to a lock</h1>
<p class="lead">Run by <code>pawl lab</code> on real servers.`)
	if len(reports) > 1 {
		good := 0
		for _, r := range reports {
			if r.AsPredicted() {
				good++
			}
		}
		p.Printf(" %d of %d scenarios went as predicted.", good, len(reports))
	}
	p.WriteString(legend)
	if len(reports) > 1 {
		p.WriteString("<ul class=\"contents\">\n")
		for _, r := range reports {
			class, sign := "bad", "✗"
			switch {
			case r.Skipped != "":
				class, sign = "skipped", "–"
			case r.AsPredicted():
				class, sign = "good", "✓"
			}
			p.Printf("<li><span class=\"%s\">%s</span> <a href=\"#%s\">%s</a></li>\n", class, sign, r.Name, r.Title)
		}
		p.WriteString("</ul>\n")
	}
	for _, r := range reports {
		p.report(r)
	}
	p.WriteString("</main>\n</body>\n</html>\n")
	_, err := io.WriteString(w, p.String())
	return err
}

const legend = `
A client can believe that it holds the lock long after the store has granted it to another client. The account's balance shows whether that did any harm.</p>
<ul class="legend">
<li><svg width="34" height="16" class="by-A"><rect class="belief" width="34" height="16" rx="5"/></svg> a client believes that it holds the lock</li>
<li><svg width="36" height="18" class="by-A"><rect class="truth" x="1" y="1" width="34" height="16" rx="5"/></svg> the holder according to the store</li>
<li><svg width="34" height="16"><rect width="34" height="16" class="danger"/></svg> two concurrent holders</li>
<li><svg width="12" height="18"><g class="arrow wrote"><line x1="6" y1="1" x2="6" y2="15"/><path d="M2 11l4 5 4-5"/></g></svg> succeeded correctly</li>
<li><svg width="12" height="18"><g class="arrow lost-update"><line x1="6" y1="1" x2="6" y2="15"/><path d="M2 11l4 5 4-5"/></g></svg> succeeded, but should not have</li>
<li><svg width="12" height="18"><g class="arrow held"><line x1="6" y1="1" x2="6" y2="9"/><path d="M2 9l8 8M10 9l-8 8"/></g></svg> rejected</li>
</ul>
`

type page struct{ markup.Page }

func (p *page) report(r Report) {
	class, verdict := "bad", "not as predicted"
	switch {
	case r.Skipped != "":
		class, verdict = "skipped", "skipped"
	case r.AsPredicted():
		class, verdict = "good", "as predicted"
	}
	p.Printf("<article id=\"%s\">\n<header class=\"of\"><div><h2>%s</h2><p class=\"name\"><code>pawl lab run %s</code></p></div>\n", r.Name, r.Title, r.Name)
	p.Printf("<span class=\"verdict %s\">%s</span></header>\n", class, verdict)
	if drawn := r.draw(); drawn != nil {
		p.timeline(r, drawn)
		p.WriteString("<ol class=\"steps\">\n")
		for _, c := range drawn.Columns {
			p.Printf(`<li class="%s"><span class="n">%d</span><span class="t">%s</span>`, string(r.marked(c.Number-1)), c.Number, since(c.Event.At))
			p.Printf("<span><b class=\"by-%s\">%s</b> %s</span></li>\n", c.Event.Who, c.Event.Who, c.Event.Text)
		}
		p.WriteString("</ol>")
	}
	p.WriteString("\n<dl>\n")
	if r.Skipped != "" {
		p.Printf("<dt>Skipped</dt><dd>%s</dd>", r.Skipped)
	} else {
		p.observed(r)
	}
	p.Printf("\n<dt>Guarantee</dt><dd>%s, in <code>docs/reference/guarantees.md#%s</code></dd>\n</dl>\n</article>\n", r.Guarantee, strings.ToLower(r.Guarantee))
}

func (p *page) observed(r Report) {
	p.Printf("<dt>Predicted</dt><dd>%s</dd>\n<dt>Observed</dt><dd>", predictions(r.Predicted))
	if len(r.Observed) == 0 {
		p.WriteString("nothing goes wrong")
	}
	for _, o := range r.Observed {
		p.Printf("<div>%s</div>", o.Text)
	}
	p.WriteString("</dd>\n")
	if r.Failure != "" {
		p.Printf("<dt class=\"bad\">Did not finish</dt><dd>%s</dd>\n", r.Failure)
	}
	p.WriteString("<dt>Servers</dt><dd>")
	for _, s := range r.Servers {
		p.Printf("<div>%s</div>", s)
	}
	p.WriteString("</dd>")
}

func (p *page) timeline(r Report, d *picture) {
	p.Printf("<div class=\"scroll\">\n<svg class=\"timeline\" width=\"%d\" height=\"%d\" viewBox=\"0 0 %d %d\" role=\"img\"", d.Width, d.Height, d.Width, d.Height)
	p.Printf(" aria-label=\"Timeline: %s. The steps are listed below.\">\n", r.Title)
	for _, c := range d.Columns {
		p.Printf("<line class=\"tick\" x1=\"%d\" x2=\"%d\" y1=\"40\" y2=\"%d\"/>\n", c.X, c.X, d.Height)
		p.Printf("<text class=\"mid number\" x=\"%d\" y=\"15\">%d</text><text class=\"mid soft\" x=\"%d\" y=\"32\">%s</text>\n", c.X, c.Number, c.X, c.Time)
	}
	for _, g := range d.Gaps {
		p.Printf("<text class=\"mid soft\" x=\"%d\" y=\"15\">⋯</text><text class=\"mid soft\" x=\"%d\" y=\"32\">%s</text>\n", g.X, g.X, g.Text)
	}
	for _, b := range d.Dangers {
		p.Printf("<rect class=\"danger\" x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\"/>\n", b.X, b.Y, b.Wide, b.High)
	}
	for _, l := range d.Lanes {
		p.Printf("<text class=\"strong\" x=\"0\" y=\"%d\">%s</text><line class=\"base\" x1=\"88\" x2=\"%d\" y1=\"%d\" y2=\"%d\"/>\n", l.Y+5, l.Name, d.Width, l.Y, l.Y)
	}
	for _, b := range d.Bars {
		p.Printf(`<g class="%s"><rect class="%s" x="%d" y="%d" width="%d" height="%d" rx="6"/>`, b.Class, b.Class, b.X, b.Y, b.Wide, b.High)
		if b.Text != "" {
			p.Printf(`<text class="%s" x="%d" y="%d">%s</text>`, b.Class, b.X+9, b.Y+16, b.Text)
		}
		p.WriteString("</g>\n")
	}
	for _, a := range d.Arrows {
		p.Printf(`<g class="arrow %s">`, a.Class)
		switch {
		case a.To == 0:
		case a.Refused:
			p.Printf(`<line x1="%d" x2="%d" y1="%d" y2="%d"/><path d="M%d %dl8 8m0 -8l-8 8"/>`, a.X, a.X, a.From, a.To-9, a.X-4, a.To-12)
		default:
			p.Printf(`<line x1="%d" x2="%d" y1="%d" y2="%d"/><path d="M%d %dl4 5l4 -5"/>`, a.X, a.X, a.From, a.To-2, a.X-4, a.To-7)
		}
		p.Printf("<circle cx=\"%d\" cy=\"%d\" r=\"4\"/></g>\n", a.X, a.From)
	}
	p.WriteString("</svg>\n</div>\n")
}
