//go:build linux

package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pawlock/pawl/test/partitions/journal"
)

// report returns a table with a row for each fault. "During" is the longest time without a lock
// for any client that reached a healthy majority. "After" is the time from the end of the fault
// until every client had locked again.
func (o outcome) report() string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "fault\tduring: fresh key\tcontended key\tafter: fresh key\tcontended key\tcontended grants/s\tlost locks")
	for _, e := range o.episodes {
		during := func(c caller) time.Duration { return o.longestGap(c, e.began, e.healed) }
		after := func(c caller) time.Duration { return append(o.grants(c, e.healed, e.ended), e.ended)[0] - e.healed }
		rate := float64(o.count(journal.Granted, journal.Contended, e.began, e.healed)) / (e.healed - e.began).Seconds()
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%.1f\t%d\n", e.fault,
			slowest(e.served, journal.Fresh, during), slowest(e.served, journal.Contended, during),
			slowest(o.clients, journal.Fresh, after), slowest(o.clients, journal.Contended, after),
			rate, o.count(journal.Lost, "", e.began, e.ended))
	}
	table.Flush()
	fmt.Fprintf(&text, "%d holds, %d overlaps\n", o.history().Holds(), o.overlaps())
	return text.String()
}

// slowest returns the greatest delay among the clients, and the kind of client that had it.
func slowest(clients []string, use string, delay func(caller) time.Duration) string {
	cell, worst := "-", time.Duration(-1)
	for _, client := range clients {
		if d := delay(caller{client, use}); d > worst {
			kind, _, _ := strings.Cut(client, "@")
			cell, worst = fmt.Sprintf("%4.1f s %s", d.Seconds(), kind), d
		}
	}
	return cell
}

// count returns the number of events of one kind in a period, on the keys with a prefix.
func (o outcome) count(kind, prefix string, from, until time.Duration) (n int) {
	for _, e := range o.events {
		if from <= e.At && e.At <= until && e.Kind == kind && strings.HasPrefix(e.Key, prefix) {
			n++
		}
	}
	return n
}
