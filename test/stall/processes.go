//go:build linux

package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// A process has the fields of /proc/PID/stat that this command needs.
type process struct {
	pid, parent int
	name        string
	state       string // T if a signal has stopped it, t if it is frozen, Z if it has exited
	began       int    // the start time, in ticks since boot
}

// processes maps each PID to its children, oldest first.
type processes map[int][]process

func readProcesses() processes {
	all := make(processes)
	entries, _ := os.ReadDir("/proc") // without /proc nothing is frozen, and the report shows 0 freezes
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if p, ok := readProcess(pid); ok {
				all[p.parent] = append(all[p.parent], p)
			}
		}
	}
	for _, children := range all {
		slices.SortFunc(children, func(a, b process) int { return cmp.Or(a.began-b.began, a.pid-b.pid) })
	}
	return all
}

func readProcess(pid int) (p process, ok bool) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	stat := string(text)
	from, to := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	fields := strings.Fields(stat[to+1:])
	if err != nil || from < 0 || len(fields) < 20 {
		return p, false
	}
	p = process{pid: pid, name: stat[from+1 : to], state: fields[0]}
	p.parent, _ = strconv.Atoi(fields[1])
	p.began, _ = strconv.Atoi(fields[19])
	return p, true
}

// below returns the descendants of pid, each before its children.
func (all processes) below(pid int) (found []process) {
	for _, p := range all[pid] {
		found = append(append(found, p), all.below(p.pid)...)
	}
	return found
}
