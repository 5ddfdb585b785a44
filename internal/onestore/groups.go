package onestore

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pawlock/pawl/driver"
)

// groups holds which hosts are known to be of one store, and which of two.
type groups struct {
	kind   string
	names  [][]Host     // the hosts of each name
	group  map[Host]int // hosts with the same number are of one store
	last   int          // the highest number so far
	splits [][2]int     // groups that are of two stores
}

func newGroups(names []string, kind string) groups {
	g := groups{kind: kind, names: make([][]Host, len(names)), group: make(map[Host]int)}
	for i, name := range names {
		g.list([]Host{{Index: i, Name: name}})
	}
	return g
}

// list replaces the hosts of one name.
func (g *groups) list(hosts []Host) {
	i := hosts[0].Index
	g.names[i] = hosts
	maps.DeleteFunc(g.group, func(h Host, _ int) bool { return h.Index == i && !slices.Contains(hosts, h) })
	for _, h := range hosts {
		if g.group[h] == 0 {
			g.last++
			g.group[h] = g.last
		}
	}
	g.splits = slices.DeleteFunc(g.splits, func(s [2]int) bool { return g.first(s[0]) < 0 || g.first(s[1]) < 0 })
}

// forget drops what is known of one host.
func (g *groups) forget(h Host) {
	delete(g.group, h)
	g.list(g.names[h.Index])
}

// unite notes that two hosts are of one store. A server may have joined the others.
func (g *groups) unite(a, b Host) {
	from, to := g.group[a], g.group[b]
	renumber := func(n int) int {
		if n == from {
			return to
		}
		return n
	}
	for h, n := range g.group {
		g.group[h] = renumber(n)
	}
	for i, s := range g.splits {
		g.splits[i] = [2]int{renumber(s[0]), renumber(s[1])}
	}
	g.splits = slices.DeleteFunc(g.splits, func(s [2]int) bool { return s[0] == s[1] })
}

// part notes that two hosts are of two stores.
func (g *groups) part(a, b Host) {
	if s := [2]int{g.group[a], g.group[b]}; !slices.Contains(g.splits, s) {
		g.splits = append(g.splits, s)
	}
}

// one reports whether all hosts are of one store.
func (g *groups) one() bool {
	numbers := slices.Collect(maps.Values(g.group))
	return slices.Min(numbers) == slices.Max(numbers)
}

// first returns the place of the first host of a group among all hosts, or -1.
func (g *groups) first(group int) int {
	return slices.IndexFunc(slices.Concat(g.names...), func(h Host) bool { return g.group[h] == group })
}

// refusal returns an error if two hosts are of two stores.
func (g *groups) refusal() error {
	if len(g.splits) == 0 {
		return nil
	}
	all, a, b := slices.Concat(g.names...), g.first(g.splits[0][0]), g.first(g.splits[0][1])
	return fmt.Errorf("%w: %w: %s and %s are of two %ss, and each would grant the same lock: name only the servers of one %[5]s",
		driver.ErrRefused, driver.ErrUnsupported, all[min(a, b)], all[max(a, b)], g.kind)
}
