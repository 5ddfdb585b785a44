// Package logtest captures what a test logs to slog.Default.
package logtest

import (
	"log"
	"strings"
	"sync"
	"testing"
)

// A Log has the lines that were logged since [Capture].
type Log struct {
	mu    sync.Mutex
	lines []string
}

// Capture redirects the default logger until the test ends. The test must not be parallel.
func Capture(t testing.TB) *Log {
	l, before := new(Log), log.Writer()
	log.SetOutput(l)
	t.Cleanup(func() { log.SetOutput(before) })
	return l
}

// Write adds one line.
func (l *Log) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

// Warnings returns pawl's warnings, in order.
func (l *Log) Warnings() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var warnings []string
	for _, line := range l.lines {
		if _, warning, ok := strings.Cut(line, "WARN pawl: "); ok {
			warnings = append(warnings, strings.TrimSpace(warning))
		}
	}
	return warnings
}
