package bench_test

import (
	"bytes"
	"fmt"
	"math"
	"strings"
)

// A panel is one column of the chart. It plots the cost of an acquisition against a growing quantity.
type panel struct {
	title string
	sizes []int
	lines []series
}

type series struct {
	name  string // the line's label, or "" if it is the only line
	costs []tally
}

// The chart's dimensions, in pixels.
const (
	panelWidth  = 215
	panelHeight = 150
	leftMargin  = 50
	letterWidth = 7.5
	topMargin   = 40
	gapBetween  = 80
)

// draw returns an SVG with the panels side by side. The top row shows commands, and the bottom row the
// server's time in microseconds. All panels of a row have the same scale.
func draw(panels []panel) []byte {
	var b bytes.Buffer
	width := 0
	for _, p := range panels {
		width += p.width()
	}
	height := topMargin + 2*panelHeight + gapBetween + 45
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="13" role="img">
<title>What an acquisition costs the server, the more there is of waiters, keys and processes</title>
<style>
text { fill: #444 } .grid { stroke: #999; stroke-opacity: .35 } path { fill: none; stroke-width: 2 }
.a { stroke: #0969da } text.a, circle.a { fill: #0969da; stroke: none } .b { stroke: #bc4c00 } text.b, circle.b { fill: #bc4c00; stroke: none }
@media (prefers-color-scheme: dark) {
text { fill: #bbb } .a { stroke: #58a6ff } text.a, circle.a { fill: #58a6ff } .b { stroke: #f0883e } text.b, circle.b { fill: #f0883e }
}
</style>
`, width, height)
	rows := []struct {
		title string
		value func(tally) float64
	}{
		{"commands an acquisition", func(c tally) float64 { return c.commands }},
		{"µs of the server an acquisition", func(c tally) float64 { return float64(c.server.Microseconds()) }},
	}
	for i, row := range rows {
		top := topMargin + i*(panelHeight+gapBetween)
		fmt.Fprintf(&b, `<text x="%d" y="%d" font-weight="bold">%s</text>`+"\n", leftMargin, top-16, row.title)
		scale := scaleFor(panels, row.value)
		left := leftMargin
		for _, p := range panels {
			p.draw(&b, left, top, scale, row.value)
			left += p.width()
		}
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// scaleFor returns a round step for the y axis, such that four steps cover the largest value.
func scaleFor(panels []panel, value func(tally) float64) (step float64) {
	most := 1.0
	for _, p := range panels {
		for _, l := range p.lines {
			for _, c := range l.costs {
				most = max(most, value(c))
			}
		}
	}
	ten := math.Pow(10, math.Floor(math.Log10(most/4)))
	for _, n := range []float64{1, 2, 2.5, 5, 10} {
		if step = n * ten; 4*step >= most {
			break
		}
	}
	return step
}

// width returns the width of p, including the axis labels on its left and the line labels on its
// right.
func (p panel) width() int {
	longest := 2
	for _, l := range p.lines {
		longest = max(longest, len(l.name))
	}
	return leftMargin + panelWidth + int(letterWidth*float64(longest))
}

func (p panel) draw(b *bytes.Buffer, left, top int, step float64, value func(tally) float64) {
	bottom := top + panelHeight
	y := func(v float64) float64 { return float64(bottom) - v/(4*step)*panelHeight }
	last := math.Log(float64(p.sizes[len(p.sizes)-1]))
	x := func(size int) float64 { return float64(left) + math.Log(float64(size))/last*(panelWidth) }
	for i := range 5 {
		v := float64(i) * step
		fmt.Fprintf(b, `<path class="grid" style="stroke-width: 1" d="M%d %.1fH%d"/><text x="%d" y="%.1f" text-anchor="end">%g</text>`+"\n", left, y(v), left+panelWidth, left-6, y(v)+4, v)
	}
	for _, size := range p.sizes {
		fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle">%s</text>`+"\n", x(size), bottom+16, short(size))
	}
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="middle">%s</text>`+"\n", left+(panelWidth)/2, bottom+32, p.title)
	var names []float64 // the y positions of the line labels
	for i, l := range p.lines {
		class := string(rune('a' + i))
		var path strings.Builder
		var end float64
		for j, size := range p.sizes[len(p.sizes)-len(l.costs):] {
			end = y(value(l.costs[j]))
			fmt.Fprintf(&path, "%c%.1f %.1f", "ML"[min(j, 1)], x(size), end)
			fmt.Fprintf(b, `<circle class="%s" cx="%.1f" cy="%.1f" r="3"/>`+"\n", class, x(size), end)
		}
		fmt.Fprintf(b, `<path class="%s" d="%s"/>`+"\n", class, &path)
		names = append(names, end)
	}
	if len(names) == 2 { // keep the labels from overlapping
		middle, apart := (names[0]+names[1])/2, max(8, math.Abs(names[0]-names[1])/2)
		upper := 0
		if names[1] <= names[0] {
			upper = 1
		}
		names[upper], names[1-upper] = middle-apart, middle+apart
	}
	for i, l := range p.lines {
		if l.name != "" {
			fmt.Fprintf(b, `<text class="%c" x="%d" y="%.1f">%s</text>`+"\n", 'a'+i, left+panelWidth+8, names[i]+4, l.name)
		}
	}
}

// short formats a size, with the suffix k or M for thousands or millions.
func short(n int) string {
	switch {
	case n >= 1_000_000:
		return fmt.Sprint(n/1_000_000, " M")
	case n >= 1000:
		return fmt.Sprint(n/1000, " k")
	}
	return fmt.Sprint(n)
}
