package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
)

func (p *program) lsCommand() *cobra.Command {
	var asJSON bool
	var limit int
	var waiting bool
	var order string
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List the locks that are held",
		Long: `List the locks that are held: all of them, or those whose names begin with PREFIX. They are sorted by name. If
the store takes longer than a second, pawl prints what it has so far, and goes on. --sort waits for all of them.
If pawl can't read a lock, it names it on standard error. It counts the waiters only with --waiting and
--sort waiters, because that takes one more request for each lock.`,
		Example: `  pawl ls
  pawl ls deploy/ --sort age
  pawl ls --waiting --json`,
		Args:              usageArgs(cobra.MaximumNArgs(1)),
		ValidArgsFunction: p.completeLock,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"name", "age", "ttl", "waiters"}, order) {
				return usage("--sort %s: choose name, age, ttl or waiters", plain.Quote(order))
			}
			prefix := ""
			if len(args) > 0 {
				prefix = args[0]
			}
			s, err := p.openStore()
			if err != nil {
				return err
			}
			defer s.Close()
			l := listing{program: p, store: s, order: order, limit: limit, waiting: waiting}
			l.whole = asJSON || cmd.Flags().Changed("sort")
			if err := l.read(prefix); err != nil {
				return err
			}
			if asJSON {
				return l.printJSON(prefix)
			}
			return l.end()
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&waiting, "waiting", false, "only locks that somebody waits for")
	cmd.Flags().StringVar(&order, "sort", "name", "`order`: name, age (longest held first), ttl (first to end first) or waiters (most first)")
	cmd.Flags().IntVar(&limit, "limit", 1000, "print at most `n` holders")
	return cmd
}

// lsResult is what ls --json prints.
type lsResult struct {
	Backend string            `json:"backend"`
	Prefix  string            `json:"prefix"`
	Holders []view.HolderJSON `json:"holders"`
	More    int               `json:"more"` // left out by --limit
}

// A listing is what ls prints, page by page while the store is read.
type listing struct {
	program *program
	store   *store
	order   string
	limit   int  // of the holders that are still to be printed
	waiting bool // only locks that somebody waits for
	whole   bool // one page

	page    []pawl.Holder // read, and not printed yet
	waiters map[string]int
	since   time.Time // when the page was begun
	printed int       // pages
	more    int       // holders beyond the limit
	bad     int       // locks that can't be read
}

// badNamed is how many locks that can't be read are named.
const badNamed = 20

// read reads the store, and prints all pages but the last.
func (l *listing) read(prefix string) error {
	l.since = time.Now()
	var unprinted error
	err := l.store.each(prefix, func(h pawl.Holder, err error) bool {
		if err != nil {
			if l.bad++; l.bad <= badNamed {
				l.program.say("%s can't be read: %s", plain.Quote(h.Key), plain.Text(reason(err)))
			}
			return true
		}
		l.page = append(l.page, h)
		if !l.whole && time.Since(l.since) > time.Second {
			unprinted = l.print()
		}
		return unprinted == nil
	})
	if l.bad > badNamed {
		l.program.say("%d more locks can't be read", l.bad-badNamed)
	}
	if unprinted == nil && err != nil {
		if !l.whole && len(l.page) > 0 {
			_ = l.print() // show the locks before the error
		}
		return l.program.unseen(l.store, err)
	}
	return unprinted
}

// arrange sorts the page and cuts off what is not to be printed.
func (l *listing) arrange() error {
	slices.SortFunc(l.page, func(a, b pawl.Holder) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Grant.Token, b.Grant.Token), cmp.Compare(a.ID, b.ID))
	})
	if l.waiting || l.order == "waiters" {
		var err error
		if l.waiters, err = l.program.waiters(l.store, l.page); err != nil {
			return err
		}
	}
	if l.waiting {
		l.page = slices.DeleteFunc(l.page, func(h pawl.Holder) bool { return l.waiters[h.Key] == 0 })
	}
	sortHolders(l.page, l.order, l.waiters)
	most := min(len(l.page), l.limit)
	l.more += len(l.page) - most
	l.limit -= most
	l.page = l.page[:most]
	return nil
}

// print prints the page, and begins the next.
func (l *listing) print() error {
	if err := l.arrange(); err != nil {
		return err
	}
	if len(l.page) > 0 {
		if err := l.program.printHolders(l.page, l.waiters, l.printed == 0); err != nil {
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
		_, err := fmt.Fprintf(l.program.out, "and %d more (--limit)\n", l.more)
		return unprinted(err)
	}
	if l.printed == 0 && l.bad == 0 {
		l.program.note("no lock is held")
	}
	return nil
}

func (l *listing) printJSON(prefix string) error {
	if err := l.arrange(); err != nil {
		return err
	}
	j := lsResult{Backend: l.store.name, Prefix: prefix, Holders: []view.HolderJSON{}, More: l.more}
	for _, h := range l.page {
		holder := view.HolderToJSON(h)
		if n, ok := l.waiters[h.Key]; ok {
			holder.Waiting = &n
		}
		j.Holders = append(j.Holders, holder)
	}
	return l.program.printJSON(j)
}

// each calls f with each holder of the locks that begin with prefix, until f returns
// false. If a lock can't be read, f gets an error, and a Holder with only the Key. The
// first answer must come soon. After that each takes as long as it needs.
func (s *store) each(prefix string, f func(pawl.Holder, error) bool) error {
	err := look(func(ctx context.Context) error {
		_, err := s.Inspect(ctx, cmp.Or(prefix, "pawl"), 0)
		if unanswered(err) || ctx.Err() != nil {
			return err
		}
		return nil // List tells what else is wrong
	})
	if err != nil {
		return err
	}
	for h, err := range s.List(context.Background(), prefix) {
		if err != nil && h.Key == "" {
			return err
		}
		if (err != nil || h.Held) && !f(h, err) {
			return nil
		}
	}
	return nil
}

// waiters returns how many wait for each lock.
func (p *program) waiters(s *store, holders []pawl.Holder) (map[string]int, error) {
	waiting := map[string]int{}
	for _, h := range holders {
		if _, ok := waiting[h.Key]; ok {
			continue
		}
		state, err := p.inspect(s, h.Key, 1)
		if err != nil {
			return nil, err
		}
		waiting[h.Key] = state.Waiting
	}
	return waiting, nil
}

// sortHolders sorts holders, which are sorted by name. Unknown values come last.
func sortHolders(holders []pawl.Holder, order string, waiters map[string]int) {
	never := func(d time.Duration) time.Duration {
		if d < 0 {
			return forever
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

// printHolders prints a table, with its head if it is the first.
func (p *program) printHolders(holders []pawl.Holder, waiters map[string]int, first bool) error {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	column := ""
	if waiters != nil {
		column = "\tWAITING"
	}
	fmt.Fprintf(w, "LOCK\tHOLDER\tHELD FOR\tENDS IN\tMODE\tFENCE%s\tID\n", column)
	for _, h := range holders {
		age, left, fence := agesOf(h)
		id := "-"
		if !h.Foreign {
			id = plain.Text(view.ShortID(h))
		}
		if waiters != nil {
			fence += fmt.Sprintf("\t%d", waiters[h.Key])
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", plain.Text(h.Key), view.Process(h), age, left, view.Mode(h), fence, id)
	}
	_ = w.Flush() // to memory
	head, rows, _ := strings.Cut(b.String(), "\n")
	if first {
		rows = p.paint(p.out, bold, head) + "\n" + rows
	}
	_, err := fmt.Fprint(p.out, rows)
	return unprinted(err)
}

// agesOf returns for how long h has held, when it ends, and its token, as columns.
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
