package listing

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

// A watcher polls a store, and prints what has changed since the previous poll.
type watcher struct {
	Survey
	prefixes []string
	json     bool
	table    bool

	seq     int
	trouble bool
	seen    map[string]lockSeen // the previous poll's result, by key; nil before the first poll
}

// A lockSeen is the state of a lock at one poll.
type lockSeen struct {
	holders []pawl.Holder // in order of their IDs
	waiting int           // the number of waiters; -1 if the lock can't be read
	bad     string        // why the lock can't be read; empty if it can
}

// A watchEvent is a line of watch --json.
type watchEvent struct {
	Schema  string           `json:"schema"`
	Seq     int              `json:"seq"`  // counts from 1, without gaps
	Time    string           `json:"time"` // RFC 3339, UTC
	Event   string           `json:"event"`
	Lock    string           `json:"lock,omitempty"`
	Holder  *view.HolderJSON `json:"holder,omitempty"`
	Waiting *int             `json:"waiting,omitempty"`
	Error   string           `json:"error,omitempty"`
}

// Watch polls the locks whose keys begin with one of prefixes, once per interval, until stopped is
// closed. It draws a table if the output is a terminal and asJSON is false. Otherwise it prints
// events.
func (s Survey) Watch(prefixes []string, interval time.Duration, asJSON bool, stopped <-chan struct{}) error {
	w := watcher{Survey: s, prefixes: prefixes, json: asJSON, table: !asJSON && console.IsScreen(s.Out)}
	for first := true; ; first = false {
		began := time.Now()
		result, err := w.poll(first, stopped)
		switch {
		case err != nil:
			return err
		case result == nil:
			return w.end()
		case result.err != nil && first:
			return StoreError{result.err}
		}
		took := time.Since(began)
		if err := w.reportChanges(result.locks, result.err); err != nil {
			return err
		}

		rest := interval - time.Since(began)
		if result.err == nil && took > slowPass {
			rest = max(rest, took) // or a store with many locks would be listed without a break
		}
		select {
		case <-time.After(rest):
		case <-stopped:
			return w.end()
		}
	}
}

// slowPass is the longest listing that needs no rest afterwards, and no output before it is complete.
const slowPass = 500 * time.Millisecond

// A pass is the result of one listing.
type pass struct {
	locks map[string]lockSeen
	err   error
}

// poll lists the locks, or returns nil if stopped is closed before that is done. If first is set, it
// prints the locks of a slow listing as they come. Its error is that of the output.
func (w *watcher) poll(first bool, stopped <-chan struct{}) (*pass, error) {
	done, partial := make(chan *pass, 1), make(chan map[string]lockSeen, 1)
	began, due := time.Now(), slowPass
	progress := func(locks map[string]lockSeen) {
		if first && time.Since(began) >= due && len(partial) == 0 {
			due = 2 * time.Since(began) // each report sorts all locks so far
			partial <- maps.Clone(locks)
		}
	}
	go func() { // in the background, so that a slow store does not delay stopping
		locks, err := w.look(progress)
		done <- &pass{locks, err}
	}()

	for {
		select {
		case locks := <-partial:
			if err := w.reportChanges(locks, nil); err != nil {
				return nil, err
			}
		case result := <-done:
			return result, nil
		case <-stopped:
			return nil, nil
		}
	}
}

// end leaves the cursor below the table.
func (w *watcher) end() error {
	if w.table {
		fmt.Fprintln(w.Out)
	}
	return nil
}

// look polls the store, and returns the locks that are held. After each holder, it calls progress with
// the locks so far.
func (w *watcher) look(progress func(map[string]lockSeen)) (map[string]lockSeen, error) {
	locks := map[string]lockSeen{}
	for _, prefix := range w.prefixes {
		if err := w.list(prefix, locks, progress); err != nil {
			return nil, err
		}
	}
	return locks, nil
}

func (w *watcher) list(prefix string, locks map[string]lockSeen, progress func(map[string]lockSeen)) error {
	return w.each(prefix, func(h pawl.Holder, err error) bool {
		l := locks[h.Key]
		// If the watched prefixes overlap, the listing of an earlier prefix may already have added h.
		known := slices.ContainsFunc(l.holders, func(o pawl.Holder) bool { return o.ID == h.ID })
		switch {
		case err != nil:
			l.bad = storeerror.Reason(err)
			l.waiting = -1
		case !known:
			l.waiting = h.Waiting
			l.holders = append(slices.Clip(l.holders), h) // a copy, because the old list may be being printed
			slices.SortFunc(l.holders, func(a, b pawl.Holder) int { return strings.Compare(a.ID, b.ID) })
		}
		locks[h.Key] = l
		progress(locks)
		return true
	})
}

// reportChanges prints what has changed since the look before.
func (w *watcher) reportChanges(locks map[string]lockSeen, err error) error {
	if w.table {
		return w.draw(locks, err)
	}
	switch {
	case err != nil && w.trouble:
		return nil
	case err != nil:
		w.trouble = true
		return w.event(watchEvent{Event: "trouble", Error: storeerror.Reason(err)})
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

// compare prints an event for each change of one lock between two polls. The argument old is the lock's
// state at the previous poll, and the argument now is its current state.
func (w *watcher) compare(key string, old, now lockSeen) error {
	if now.bad != "" {
		if old.bad == "" {
			if err := w.event(watchEvent{Event: "trouble", Lock: key, Error: now.bad}); err != nil {
				return err
			}
		}
		if len(now.holders) == 0 { // the lock is unreadable, so keep its previous holders, which may still hold it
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
	e.Schema, e.Seq, e.Time = console.Schema, w.seq, now.UTC().Format(time.RFC3339Nano)
	if w.json {
		b, err := json.Marshal(e)
		if err == nil {
			_, err = fmt.Fprintf(w.Out, "%s\n", plain.JSON(b))
		}
		return err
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
	_, err := fmt.Fprintln(w.Out, text)
	return err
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
		text += fmt.Sprintf(" (token %d)", h.Fence)
	}
	return text
}
