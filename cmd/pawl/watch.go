package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

func (p *program) watchCommand() *cobra.Command {
	var asJSON bool
	interval := time.Second
	cmd := &cobra.Command{
		Use:   "watch [PREFIX...]",
		Short: "Watch locks as they are taken and released",
		Long: `Watch the locks whose names begin with a PREFIX, or all of them. On a terminal pawl shows a table, elsewhere it
prints one line for each event. It looks every --interval, so it can miss what comes and goes in between. Ctrl-C
ends it with exit 0.

The events are:

  held, freed  a lock was taken or released
  waiting      the number of waiting clients has changed
  trouble      pawl can't reach the store, or can't read one lock, which it names
  resync       a new list of all held locks follows, at the beginning and after trouble with the store`,
		Example: `  pawl watch deploy
  pawl watch --json | jq 'select(.event == "freed")'`,
		ValidArgsFunction: p.completeLock,
		RunE: func(_ *cobra.Command, args []string) error {
			if interval < 50*time.Millisecond {
				return usage("--interval %s: give 50ms or more", interval)
			}
			s, err := p.openStore()
			if err != nil {
				return err
			}
			defer s.Close()
			if len(args) == 0 {
				args = []string{""}
			}
			w := watcher{program: p, store: s, prefixes: args, json: asJSON}
			w.table = !asJSON && isTerminal(p.out)
			return w.run(interval)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, an object per line")
	cmd.Flags().Var(durationFlag{value: &interval}, "interval", "how often to look at the store")
	return cmd
}

// A watcher prints the differences between two looks at a store.
type watcher struct {
	program  *program
	store    *store
	prefixes []string
	json     bool
	table    bool

	seq     int
	trouble bool
	seen    map[string]lockSeen // by key; nil before the first look
}

// A lockSeen is a lock as it was at a look.
type lockSeen struct {
	holders []pawl.Holder // in order of their tokens
	waiting int           // -1 if it was not asked for
	bad     string        // why it can't be read, else empty
}

// A watchEvent is a line of watch --json.
type watchEvent struct {
	Schema  string           `json:"schema"`
	Seq     int              `json:"seq"`  // from 1, without gaps
	Time    string           `json:"time"` // RFC 3339, UTC
	Event   string           `json:"event"`
	Lock    string           `json:"lock,omitempty"`
	Holder  *view.HolderJSON `json:"holder,omitempty"`
	Waiting *int             `json:"waiting,omitempty"`
	Error   string           `json:"error,omitempty"`
}

func (w *watcher) run(interval time.Duration) error {
	signals, stopped := proc.Catch(), make(chan struct{})
	go func() {
		for !proc.Stops(<-signals) {
		}
		close(stopped)
	}()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for first := true; ; first = false {
		var locks map[string]lockSeen
		var err error
		looked := make(chan struct{})
		go func() { // it may take long
			defer close(looked)
			locks, err = w.look()
		}()
		select {
		case <-looked:
		case <-stopped:
			return w.end()
		}
		if err != nil && first {
			return w.program.unseen(w.store, err)
		}
		if err := w.tell(locks, err); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-stopped:
			return w.end()
		}
	}
}

// end leaves the cursor below the table.
func (w *watcher) end() error {
	if w.table {
		fmt.Fprintln(w.program.out)
	}
	return nil
}

// waitersAsked limits for how many locks a look counts the waiters, because each takes a
// request.
const waitersAsked = 100

// look returns the locks that are held.
func (w *watcher) look() (map[string]lockSeen, error) {
	locks := map[string]lockSeen{}
	for _, prefix := range w.prefixes {
		if err := w.list(prefix, locks); err != nil {
			return nil, err
		}
	}
	err := look(func(ctx context.Context) error {
		for i, key := range slices.Sorted(maps.Keys(locks)) {
			l := locks[key]
			l.waiting = -1
			if i < waitersAsked && l.bad == "" {
				state, err := w.store.Inspect(ctx, key, 1)
				if err != nil {
					return err
				}
				l.waiting = state.Waiting
			}
			locks[key] = l
		}
		return nil
	})
	return locks, err
}

func (w *watcher) list(prefix string, locks map[string]lockSeen) error {
	return w.store.each(prefix, func(h pawl.Holder, err error) bool {
		l := locks[h.Key]
		known := slices.ContainsFunc(l.holders, func(o pawl.Holder) bool { return o.ID == h.ID }) // by another prefix
		switch {
		case err != nil:
			l.bad = reason(err)
		case !known:
			l.holders = append(l.holders, h)
			slices.SortFunc(l.holders, func(a, b pawl.Holder) int { return strings.Compare(a.ID, b.ID) })
		}
		locks[h.Key] = l
		return true
	})
}

// tell tells what has changed since the look before.
func (w *watcher) tell(locks map[string]lockSeen, err error) error {
	if w.table {
		return w.draw(locks, err)
	}
	switch {
	case err != nil && w.trouble:
		return nil
	case err != nil:
		w.trouble = true
		return w.event(watchEvent{Event: "trouble", Error: reason(err)})
	case w.trouble || w.seen == nil:
		w.trouble, w.seen = false, map[string]lockSeen{}
		if err := w.event(watchEvent{Event: "resync"}); err != nil {
			return err
		}
	}
	before := w.seen
	w.seen = locks
	all := maps.Clone(before)
	maps.Copy(all, locks)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if err := w.compare(key, before[key], locks[key]); err != nil {
			return err
		}
	}
	return nil
}

// compare tells what has become of the lock key.
func (w *watcher) compare(key string, old, now lockSeen) error {
	if now.bad != "" {
		if old.bad == "" {
			if err := w.event(watchEvent{Event: "trouble", Lock: key, Error: now.bad}); err != nil {
				return err
			}
		}
		if len(now.holders) == 0 { // they may hold still
			now.holders = old.holders
			w.seen[key] = now
			return nil
		}
	}
	missing := func(from, in []pawl.Holder, event string) error {
		for _, h := range from {
			if slices.ContainsFunc(in, func(o pawl.Holder) bool { return o.ID == h.ID && o.Grant.Token == h.Grant.Token }) {
				continue
			}
			j := view.HolderToJSON(h)
			if err := w.event(watchEvent{Event: event, Lock: key, Holder: &j}); err != nil {
				return err
			}
		}
		return nil
	}
	if err := missing(old.holders, now.holders, "freed"); err != nil {
		return err
	}
	if err := missing(now.holders, old.holders, "held"); err != nil {
		return err
	}
	if now.waiting != old.waiting && now.waiting >= 0 && len(now.holders) > 0 {
		return w.event(watchEvent{Event: "waiting", Lock: key, Waiting: &now.waiting})
	}
	return nil
}

// event prints one event.
func (w *watcher) event(e watchEvent) error {
	w.seq++
	now := time.Now()
	e.Schema, e.Seq, e.Time = schema, w.seq, now.UTC().Format(time.RFC3339Nano)
	if w.json {
		b, err := json.Marshal(e)
		if err == nil {
			_, err = fmt.Fprintf(w.program.out, "%s\n", b)
		}
		return unprinted(err)
	}
	text := now.Format("15:04:05") + " " + e.Event
	if e.Lock != "" {
		text += " " + plain.Quote(e.Lock)
	}
	if e.Holder != nil {
		text += " " + processText(*e.Holder)
	}
	if e.Waiting != nil {
		text += fmt.Sprintf(" %d", *e.Waiting)
	}
	if e.Error != "" {
		text += ": " + plain.Text(e.Error)
	}
	_, err := fmt.Fprintln(w.program.out, text)
	return unprinted(err)
}

func processText(h view.HolderJSON) string {
	if h.Host == "" {
		return plain.Text(h.Label)
	}
	text := fmt.Sprintf("%s pid %d", plain.Text(h.Host), h.PID)
	if h.User != "" {
		text = plain.Text(h.User) + "@" + text
	}
	if h.Fence != 0 {
		text += fmt.Sprintf(" (fence %d)", h.Fence)
	}
	return text
}

// home moves the cursor to the beginning of a table, and toEnd deletes the rest of the
// screen.
const home, toEnd = "\x1b[H", "\x1b[J"

// draw draws the table of all locks.
func (w *watcher) draw(locks map[string]lockSeen, err error) error {
	var b bytes.Buffer
	tab := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tab, "LOCK\tHOLDER\tHELD FOR\tENDS IN\tWAITING\tFENCE")
	for _, key := range slices.Sorted(maps.Keys(locks)) {
		l := locks[key]
		for _, h := range l.holders {
			waiting := "?"
			if l.waiting >= 0 {
				waiting = fmt.Sprint(l.waiting)
			}
			age, left, fence := agesOf(h)
			fmt.Fprintf(tab, "%s\t%s\t%s\t%s\t%s\t%s\n", plain.Text(key), view.Process(h), age, left, waiting, fence)
		}
	}
	_ = tab.Flush() // to memory
	text := b.String()
	if f, ok := w.program.out.(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			text = fit(text, int(size.Row), int(size.Col))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(locks)) {
		if bad := locks[key].bad; bad != "" {
			text += fmt.Sprintf("%s can't be read: %s\n", plain.Quote(key), plain.Text(bad))
		}
	}
	head, rows, _ := strings.Cut(text, "\n")
	screen := home + toEnd + w.program.paint(w.program.out, bold, head) + "\n" + rows
	switch {
	case err != nil:
		screen += fmt.Sprintf("cannot %s %s: %s; still trying\n", cannot(err), w.store.name, plain.Text(reason(err)))
	case len(locks) == 0:
		screen += "no lock is held\n"
	}
	_, err = fmt.Fprint(w.program.out, screen)
	return unprinted(err)
}

// fit cuts a table to the size of the terminal, with room for an empty line and a
// message. A longer table would scroll with each look. A size of 0 is unknown.
func fit(table string, rows, columns int) string {
	lines := strings.SplitAfter(table, "\n")
	lines = lines[:len(lines)-1] // the rest after the last newline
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
