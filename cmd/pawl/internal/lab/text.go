//go:build unix

package lab

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// Text writes r in human-readable form: each event with the participants' states after it, and then the
// outcome. Text passes the parts that it wants emphasized through the function strong, which may also
// return them unchanged.
func (r Report) Text(w io.Writer, strong func(string) string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n", strong(r.Name+": "+r.Title))
	if r.Skipped != "" {
		fmt.Fprintf(&b, "skipped: %s\n", r.Skipped)
		_, err := io.WriteString(w, b.String())
		return err
	}
	fmt.Fprintf(&b, "%s\n\n", strings.Join(r.Servers, "\n"))
	r.timeline(&b, strong)
	fmt.Fprintf(&b, "\npredicted: %s\n", predictions(r.Predicted))
	observed := make([]string, len(r.Observed))
	for i, o := range r.Observed {
		observed[i] = o.Text
	}
	switch {
	case len(observed) > 0:
	case r.Failure != "":
		observed = []string{"nothing before the scenario stopped"}
	default:
		observed = []string{"nothing goes wrong"}
	}
	fmt.Fprintf(&b, "observed:  %s\n", strings.Join(observed, "\n           "))
	switch {
	case r.Failure != "":
		fmt.Fprintf(&b, "%s %s\n", strong("DID NOT FINISH:"), r.Failure)
	case !r.AsPredicted():
		fmt.Fprintf(&b, "%s\n", strong("NOT AS PREDICTED"))
	}
	fmt.Fprintf(&b, "see:       docs/reference/guarantees.md#%s\n", strings.ToLower(r.Guarantee))
	_, err := io.WriteString(w, b.String())
	return err
}

// timeline writes a table with a row for each event. A row shows which clients believe that they hold
// the lock, in bold if there are several, and the holder according to each store.
func (r Report) timeline(b *strings.Builder, strong func(string) string) {
	if len(r.Events) == 0 {
		return
	}
	head := []string{"TIME", "THINKS IT HOLDS"}
	for _, s := range r.Events[0].All {
		if s.Role == Store {
			head = append(head, strings.ToUpper(s.Name)+" SAYS")
		}
	}
	rows := [][]string{append(head, "WHAT HAPPENS")}
	for _, e := range r.Events {
		row := []string{since(e.At), orNobody(strings.Join(believers(e), " and "))}
		for _, s := range e.All {
			if s.Role == Store {
				row = append(row, says(s))
			}
		}
		rows = append(rows, append(row, e.Who+" "+e.Text))
	}
	widths := make([]int, len(head))
	for _, row := range rows {
		for i := range widths {
			widths[i] = max(widths[i], len(row[i]))
		}
	}
	for i, row := range rows {
		for j, width := range widths {
			cell := fmt.Sprintf("%-*s", width, row[j])
			if i > 0 && j == 1 && len(believers(r.Events[i-1])) > 1 {
				cell = strong(cell)
			}
			b.WriteString(cell + "  ")
		}
		b.WriteString(row[len(widths)] + "\n")
	}
}

func since(d time.Duration) string { return fmt.Sprintf("%.2fs", d.Seconds()) }

func orNobody(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// says returns a store's cell in the timeline: the lock's holder, or the fault that affects the store.
func says(s ActorState) string {
	if s.Trouble != Fine {
		return string(s.Trouble)
	}
	return orNobody(s.Holder)
}

// predictions returns a description of the predicted anomalies.
func predictions(list []Anomaly) string {
	if len(list) == 0 {
		return "nothing goes wrong"
	}
	var words []string
	for _, a := range list {
		words = append(words, a.String())
	}
	return strings.Join(words, "; ")
}

// String returns a human-readable description of a.
func (a Anomaly) String() string {
	switch a {
	case TwoHolders:
		return "two concurrent holders"
	case LostUpdate:
		return "an update is lost"
	case StaleRefused:
		return "a late write is rejected"
	case WrongRelease:
		return "another client's lock is released"
	case HeldForEver:
		return "the lock never expires"
	case Unavailable:
		return "a free lock can't be acquired"
	}
	return string(a)
}
