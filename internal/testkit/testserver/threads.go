package testserver

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
)

// ThreadStates returns a letter for each thread of a running server, as ps shows it: T or t if the
// thread is stopped. It returns "" on a system without /proc.
func (p *process) ThreadStates() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.cmd.Process.Pid))
	var states []byte
	for _, file := range files {
		stat, _ := os.ReadFile(file) // the thread may have exited
		if i := bytes.LastIndex(stat, []byte(") ")); i >= 0 {
			states = append(states, stat[i+2])
		}
	}
	return string(states)
}
