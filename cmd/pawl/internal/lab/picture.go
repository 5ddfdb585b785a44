//go:build unix

package lab

import (
	"fmt"
	"time"
)

// A picture is the layout of a report's timeline, with a lane for each participant and a column for
// each event. All columns have the same width, because many events are almost simultaneous. A longer
// interval between two events is drawn as a gap, labelled with its duration.
type picture struct {
	Width, Height int
	Columns       []column
	Gaps          []gap
	Lanes         []row
	Bars          []bar
	Arrows        []arrow
	Dangers       []bar // the intervals in which several clients believe that they hold the lock

	end int // the x coordinate of the right edge of any bar that lasts until the scenario ends
}

// Dimensions in pixels.
const (
	pageWide = 1130 // fits on a normal screen
	margin   = 88   // space for the lanes' names, left of the first column
	least    = 76   // minimum column width; if the columns don't fit, the page scrolls
	most     = 112
	gapWide  = 64 // extra width for a gap
	top      = 46 // space for event numbers and times, above the lanes
	rowHigh  = 46
	barHigh  = 24
)

// longGap is the shortest interval between two events that is drawn as a gap.
const longGap = 100 * time.Millisecond

type column struct {
	X, Number int
	Time      string // empty if it equals the previous column's time
	Event     Event
}

type gap struct {
	X    int
	Text string
}

// A row is the position and label of a lane.
type row struct {
	Y    int
	Name string
	Role Role
}

// A bar is a rectangle that shows how long a state lasts.
type bar struct {
	X, Y, Wide, High int
	Class            string
	Text             string
}

// An arrow points from the participant that acts down to the target of the action.
type arrow struct {
	X, From, To int // To is 0 if the action has no target
	Refused     bool
	Class       string
}

// draw returns the picture of r, or nil if r has no events.
func (r Report) draw() *picture {
	if len(r.Events) == 0 {
		return nil
	}
	gaps := 0
	for i := range r.Events {
		if r.passed(i) >= longGap {
			gaps++
		}
	}
	wide := min(most, max(least, (pageWide-margin-gaps*gapWide)/(len(r.Events)+1)))
	p := &picture{}
	x := margin + wide/3
	for i, e := range r.Events {
		if i > 0 {
			x += wide
		}
		if passed := r.passed(i); passed >= longGap {
			p.Gaps = append(p.Gaps, gap{x + (gapWide-wide)/2, fmt.Sprintf("%.1f s", passed.Seconds())})
			x += gapWide
		}
		at := since(e.At)
		if i > 0 && at == since(r.Events[i-1].At) {
			at = ""
		}
		p.Columns = append(p.Columns, column{x, i + 1, at, e})
	}
	p.Width = x + wide
	p.end = x + wide*3/4
	for i, s := range r.Events[0].All {
		p.Lanes = append(p.Lanes, row{top + i*rowHigh + rowHigh/2, s.Name, s.Role})
		p.lane(i, r)
	}
	p.Height = top + len(p.Lanes)*rowHigh + 6
	p.dangers()
	for i, c := range p.Columns {
		p.arrow(c, r.marked(i))
	}
	return p
}

// passed returns the time between an event and the previous one.
func (r Report) passed(event int) time.Duration {
	return r.Events[event].At - r.Events[max(0, event-1)].At
}

// marked returns the anomaly that was observed at an event, or "" if there is none. It ignores
// TwoHolders, because [picture.dangers] draws that anomaly separately.
func (r Report) marked(event int) Anomaly {
	for _, o := range r.Observed {
		if o.Event == event && o.Anomaly != TwoHolders {
			return o.Anomaly
		}
	}
	return ""
}

// lane draws the bars of lane i: one for each run of events during which the participant's state is
// unchanged.
func (p *picture) lane(i int, r Report) {
	for from := 0; from < len(p.Columns); {
		stand, to := p.Columns[from].Event.All[i], from+1
		for to < len(p.Columns) && p.Columns[to].Event.All[i] == stand {
			to++
		}
		end := p.end
		if to < len(p.Columns) {
			end = p.Columns[to].X
		}
		class, text := look(stand)
		if stand.Role == Resource && r.marked(from) == LostUpdate {
			class += " wrong"
		}
		if class != "" {
			p.Bars = append(p.Bars, bar{p.Columns[from].X, p.Lanes[i].Y - barHigh/2, end - p.Columns[from].X, barHigh, class, text})
		}
		from = to
	}
}

// look returns the CSS class and the label of the bar for state s. The class is empty if s needs no
// bar.
func look(s ActorState) (class, text string) {
	switch {
	case s.Role == Resource:
		return "value", s.Value
	case s.Believes && s.Trouble == Frozen:
		return "frozen by-" + s.Name, "paused, unaware"
	case s.Believes && s.Trouble == CutOff:
		return "belief by-" + s.Name, "“I hold it”"
	case s.Believes:
		return "belief by-" + s.Name, "“I hold it”"
	case s.Trouble != Fine:
		return "trouble", string(s.Trouble)
	case s.Forever:
		return "truth forever by-" + s.Holder, s.Holder + ", no TTL"
	case s.Holder != "":
		return "truth by-" + s.Holder, s.Holder
	}
	return "", ""
}

// dangers marks the intervals in which more than one client believes that it holds the lock.
func (p *picture) dangers() {
	clients := 0
	for _, l := range p.Lanes {
		if l.Role == Client {
			clients++
		}
	}
	for from := 0; from < len(p.Columns); from++ {
		to := from
		for to < len(p.Columns) && len(believers(p.Columns[to].Event)) > 1 {
			to++
		}
		if to == from {
			continue
		}
		end := p.end
		if to < len(p.Columns) {
			end = p.Columns[to].X
		}
		p.Dangers = append(p.Dangers, bar{p.Columns[from].X, top, end - p.Columns[from].X, clients * rowHigh, "danger", "two holders"})
		from = to
	}
}

// arrow draws the event in column c as an arrow from its actor to the resource or to a store.
func (p *picture) arrow(c column, a Anomaly) {
	kind := c.Event.Kind
	drawn := arrow{X: c.X, Refused: kind == Held || kind == Refused || kind == Fenced, Class: string(kind) + " " + string(a)}
	before := p.Columns[max(0, c.Number-2)].Event.All
	changed := false
	for i, l := range p.Lanes {
		stand := c.Event.All[i]
		switch {
		case l.Name == c.Event.Who:
			drawn.From = l.Y + barHigh/2
		case kind == Note:
		case kind == Wrote || kind == Fenced:
			if l.Role == Resource {
				drawn.To = l.Y - barHigh/2
			}
		case l.Role == Store && stand.Trouble == Fine:
			grants := kind == Granted && stand.Holder == c.Event.Who
			did := stand != before[i] || grants
			// The arrow points at the last working store, in lane order, that the event changed. If the
			// event changed none, the arrow points at the last store that is working.
			if did || !changed {
				drawn.To = l.Y - barHigh/2
			}
			changed = changed || did
		}
	}
	p.Arrows = append(p.Arrows, drawn)
}
