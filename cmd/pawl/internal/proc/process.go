//go:build unix

package proc

import "slices"

// A Process is a member of a [Tree].
type Process struct {
	PID  int    // negative for a whole process group, whose members the system does not list
	Name string // the executable's name, from the kernel; untrusted text. Empty if the system hides the process

	started uint64 // its start time, which distinguishes it from a later process with the same PID
	parent  int    // 0 if unknown
	group   int    // its process group; 0 if unknown
	stopped bool   // it is stopped by a signal; false if unknown
	ignores uint64 // bit n-1 is set if it ignores signal n
}

// A processID identifies a process even if its PID is reused.
type processID struct {
	pid     int
	started uint64
}

func (p Process) id() processID { return processID{p.PID, p.started} }

type processSet map[processID]bool

func setOf(list []Process) processSet {
	set := processSet{}
	for _, p := range list {
		set[p.id()] = true
	}
	return set
}

// withDescendants returns the processes of all that match, and their descendants. Each is listed
// once, and after its parent.
func withDescendants(all []Process, match func(Process) bool) []Process {
	children := map[int][]Process{}
	var roots []Process
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
		if match(p) {
			roots = append(roots, p)
		}
	}
	// One match may descend from another, so first find the members, and then order them.
	member := map[int]bool{}
	for _, p := range walk(roots, children) {
		member[p.PID] = true
	}
	return walk(slices.DeleteFunc(roots, func(p Process) bool { return member[p.parent] }), children)
}

// walk returns roots and then their descendants, each once.
func walk(roots []Process, children map[int][]Process) []Process {
	list, isRoot := slices.Clone(roots), setOf(roots)
	for i := 0; i < len(list); i++ {
		for _, child := range children[list[i].PID] {
			if !isRoot[child.id()] {
				list = append(list, child)
			}
		}
	}
	return list
}
