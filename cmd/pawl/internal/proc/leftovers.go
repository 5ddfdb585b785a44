//go:build unix

package proc

import "slices"

// Working returns the processes that the command has left in its session, except those that can do no
// work. A daemon has a session of its own.
func (t *Tree) Working() []Process {
	all := t.Processes()
	if len(all) == 0 && !t.Empty() {
		return []Process{{}} // a process remains, but the system does not say which
	}

	own := sessionOf(0)
	return slices.DeleteFunc(withoutBareSleeps(all), func(p Process) bool {
		if p.PID < 0 {
			return false // the command's own group
		}
		session := sessionOf(p.PID)
		mayHaveForked := session < 0 // it has exited since the listing
		return session != own && session != t.pid && !mayHaveForked
	})
}

// withoutBareSleeps returns list without each sleep whose parent is not listed, such as that of a
// watchdog that its script has killed. Nothing runs when such a sleep ends.
func withoutBareSleeps(list []Process) []Process {
	listed := map[int]bool{}
	for _, p := range list {
		listed[p.PID] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(p Process) bool { return p.Name == "sleep" && !listed[p.parent] })
}
