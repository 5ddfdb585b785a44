package listing

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

// A Query says which holders to list.
type Query struct {
	Prefix  string
	Order   string // name, age, ttl or waiters
	Limit   int
	Waiting bool // only locks that somebody waits for
	Whole   bool // read all locks before printing any
}

// List prints a table of the holders that match q.
func (s Survey) List(q Query) error {
	l := listing{Survey: s, Query: q}
	if err := l.read(); err != nil {
		return err
	}
	return l.end()
}

// A Result is what ls --json prints.
type Result struct {
	Backend string            `json:"backend"`
	Prefix  string            `json:"prefix"`
	Holders []view.HolderJSON `json:"holders"`
	More    int               `json:"more"`             // how many holders --limit left out
	Paused  string            `json:"paused,omitempty"` // why a server of the store grants no locks
}

// A listing is the state of pawl ls, which prints its output page by page while it reads the store.
type listing struct {
	Survey
	Query // its Limit counts down: it is how many more holders may be printed

	page    []pawl.Holder // holders that were read but not printed yet
	waiters map[string]int
	since   time.Time // when the current page was started
	printed int       // pages
	more    int       // how many holders exceeded the limit
	bad     int       // how many locks can't be read
}

// badNamed is the maximum number of unreadable locks that are reported by name.
const badNamed = 20

// read reads the store, and prints all pages but the last.
func (l *listing) read() error {
	l.since = time.Now()
	var unprinted error
	err := l.each(l.Prefix, func(h pawl.Holder, err error) bool {
		if err != nil {
			if l.bad++; l.bad <= badNamed {
				l.Say("%s can't be read: %s", plain.Quote(h.Key), plain.Text(storeerror.Reason(err)))
			}
			return true
		}
		l.page = append(l.page, h)
		if !l.Whole && time.Since(l.since) > time.Second {
			unprinted = l.print()
		}
		return unprinted == nil
	})
	if l.bad > badNamed {
		l.Say("%d more locks can't be read", l.bad-badNamed)
	}
	if unprinted == nil && err != nil {
		if !l.Whole && len(l.page) > 0 {
			_ = l.print() // print what was read so far; the store's error takes precedence
		}
		return StoreError{err}
	}
	return unprinted
}

// arrange sorts the page, and removes the holders that --waiting or --limit excludes.
func (l *listing) arrange() {
	slices.SortFunc(l.page, func(a, b pawl.Holder) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Grant.Token, b.Grant.Token), cmp.Compare(a.ID, b.ID))
	})
	if l.Waiting || l.Order == "waiters" {
		l.waiters = map[string]int{}
		for _, h := range l.page {
			l.waiters[h.Key] = h.Waiting
		}
	}
	if l.Waiting {
		l.page = slices.DeleteFunc(l.page, func(h pawl.Holder) bool { return l.waiters[h.Key] == 0 })
	}
	sortHolders(l.page, l.Order, l.waiters)
	most := min(len(l.page), l.Limit)
	l.more += len(l.page) - most
	l.Limit -= most
	l.page = l.page[:most]
}

// print prints the current page, and starts a new one.
func (l *listing) print() error {
	l.arrange()
	if len(l.page) > 0 {
		if err := l.printHolders(l.page, l.waiters, l.printed == 0); err != nil {
			return err
		}
		l.printed++
	}
	l.page, l.since = nil, time.Now()
	return nil
}

// end prints the last page.
func (l *listing) end() error {
	if err := l.print(); err != nil {
		return err
	}
	if l.more > 0 {
		_, err := fmt.Fprintf(l.Out, "and %d more (--limit)\n", l.more)
		return err
	}
	if l.printed == 0 && l.bad == 0 {
		l.Note("%s", l.noMatch(l.Waiting, l.Prefix))
	}
	return nil
}

// noMatch says that no lock under prefixes is held, or has waiters. Other locks may be held.
func (s Survey) noMatch(waiting bool, prefixes ...string) string {
	text := "no lock is held"
	if waiting {
		text = "no held lock has waiters" // the store does not list a lock that has only waiters
	}
	if !slices.Contains(prefixes, "") {
		text += " under " + plain.QuoteAll(prefixes)
	}
	if strings.Contains(strings.Join(prefixes, ""), "*") {
		text += "; a prefix has no wildcards, so omit the *"
	}
	if s.LockName == nil {
		return text
	}
	for _, prefix := range prefixes {
		if name := s.LockName(prefix); name != prefix {
			return text + "; pawl adds the store's prefix itself, so try " + plain.Quote(name) + " instead of " + plain.Quote(prefix)
		}
	}
	return text
}

// Collect returns the holders that match q.
func (s Survey) Collect(q Query) (Result, error) {
	l := listing{Survey: s, Query: q}
	l.Whole = true
	if err := l.read(); err != nil {
		return Result{}, err
	}
	l.arrange()
	j := Result{Backend: l.Name, Prefix: l.Prefix, Holders: []view.HolderJSON{}, More: l.more}
	for _, h := range l.page {
		holder := view.HolderToJSON(h)
		if n, ok := l.waiters[h.Key]; ok {
			holder.Waiting = &n
		}
		j.Holders = append(j.Holders, holder)
	}
	return j, nil
}

// sortHolders sorts holders by the criterion that the argument order names: "age", "ttl" or "waiters".
// The holders must already be sorted by key, because ties keep their order. A holder whose age or
// remaining TTL is unknown comes last in that sort.
func sortHolders(holders []pawl.Holder, order string, waiters map[string]int) {
	never := func(d time.Duration) time.Duration {
		if d < 0 {
			return math.MaxInt64
		}
		return d
	}
	slices.SortStableFunc(holders, func(a, b pawl.Holder) int {
		switch order {
		case "age":
			return cmp.Compare(b.Age, a.Age)
		case "ttl":
			return cmp.Compare(never(a.Left), never(b.Left))
		case "waiters":
			return cmp.Compare(waiters[b.Key], waiters[a.Key])
		}
		return 0
	})
}
