package listing

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"golang.org/x/term"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

// printHolders prints holders as a table. It includes the header if first is set.
func (s Survey) printHolders(holders []pawl.Holder, waiters map[string]int, first bool) error {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	column := ""
	if waiters != nil {
		column = "\tWAITING"
	}
	fmt.Fprintf(w, "LOCK\tHOLDER\tHELD FOR\tEXPIRES IN\tMODE\tTOKEN%s\tID\n", column)
	for _, h := range holders {
		age, left, fence := agesOf(h)
		if waiters != nil {
			fence += fmt.Sprintf("\t%d", waiters[h.Key])
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", plain.Text(h.Key), view.Listed(h), age, left, view.Mode(h), fence, view.TypedID(h))
	}
	_ = w.Flush() // writing to a buffer can't fail
	head, rows, _ := strings.Cut(b.String(), "\n")
	if first {
		rows = s.Style.Paint(s.Out, console.Bold, head) + "\n" + rows
	}
	_, err := fmt.Fprint(s.Out, rows)
	return err
}

// agesOf returns three table cells for h: how long it has held the lock, the time until its lease
// expires, and its token.
func agesOf(h pawl.Holder) (age, left, fence string) {
	age, left, fence = "?", "never", "?"
	if h.Age >= 0 {
		age = plain.Duration(h.Age)
	}
	if h.Left >= 0 {
		left = plain.Duration(h.Left)
	}
	if h.Grant.Token != 0 {
		fence = fmt.Sprint(h.Grant.Token)
	}
	return age, left, fence
}

// The escape sequence home moves the cursor to the top left corner, and toEnd erases from there to the
// end of the screen.
const home, toEnd = "\x1b[H", "\x1b[J"

// draw draws the table of all locks.
func (w *watcher) draw(locks map[string]lockSeen, err error) error {
	var b bytes.Buffer
	tab := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tab, "LOCK\tHOLDER\tHELD FOR\tEXPIRES IN\tWAITING\tTOKEN")
	for _, key := range slices.Sorted(maps.Keys(locks)) {
		l := locks[key]
		for _, h := range l.holders {
			waiting := "?"
			if l.waiting >= 0 {
				waiting = fmt.Sprint(l.waiting)
			}
			age, left, fence := agesOf(h)
			fmt.Fprintf(tab, "%s\t%s\t%s\t%s\t%s\t%s\n", plain.Text(key), view.Listed(h), age, left, waiting, fence)
		}
	}
	_ = tab.Flush() // writing to a buffer can't fail
	text := b.String()
	if f, ok := w.Out.(*os.File); ok {
		if columns, rows, err := term.GetSize(int(f.Fd())); err == nil {
			text = fit(text, rows, columns)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(locks)) {
		if bad := locks[key].bad; bad != "" {
			text += fmt.Sprintf("%s can't be read: %s\n", plain.Quote(key), plain.Text(bad))
		}
	}
	head, rows, _ := strings.Cut(text, "\n")
	screen := home + toEnd + w.Style.Paint(w.Out, console.Bold, head) + "\n" + rows
	switch {
	case err != nil:
		screen += fmt.Sprintf("cannot %s %s: %s; still trying\n", storeerror.FailureVerb(err), w.Name, plain.Text(storeerror.Reason(err)))
	case len(locks) == 0:
		screen += w.noMatch(false, w.prefixes...) + "\n"
	}
	_, err = fmt.Fprint(w.Out, screen)
	return err
}

// fit truncates a table to the terminal's size, and leaves room for an empty line and a message. A
// longer table would scroll on every refresh. A size of 0 means unknown.
func fit(table string, rows, columns int) string {
	lines := strings.SplitAfter(table, "\n")
	lines = lines[:len(lines)-1] // drop the empty string after the last newline
	if most := max(2, rows-3); rows > 0 && len(lines) > most {
		more := len(lines) - most
		lines = append(lines[:most], fmt.Sprintf("and %d more\n", more))
	}
	for i, line := range lines {
		if letters := []rune(line); columns > 0 && len(letters) > columns+1 {
			lines[i] = string(letters[:columns]) + "\n"
		}
	}
	return strings.Join(lines, "")
}
