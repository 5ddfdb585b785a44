// Package testlog reads the output of test binaries.
package testlog

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// A Log is the parsed output of a test binary that ran with -test.v. It only adds detail: the exit
// code decides whether the binary passed.
type Log struct {
	Verdicts map[string]string // PASS, FAIL or SKIP by test or subtest; the worst if it ran repeatedly
	lines    []logLine
}

type logLine struct {
	test string // the test that logged the line, or "" if none did
	text string
}

var (
	turnLine    = regexp.MustCompile(`^=== (?:RUN|PAUSE|CONT|NAME) +(\S*)`)
	verdictLine = regexp.MustCompile(`^ *--- (PASS|FAIL|SKIP): (\S+) \(`)
	needsLine   = regexp.MustCompile(`^ +\S+\.go:\d+: (needs .*)`)
)

// Parse parses the output of a test binary.
func Parse(out string) Log {
	l := Log{Verdicts: make(map[string]string)}
	rank := func(verdict string) int { return slices.Index([]string{"PASS", "SKIP", "FAIL"}, verdict) }
	current := ""
	for text := range strings.Lines(out) {
		if m := turnLine.FindStringSubmatch(text); m != nil {
			current = m[1]
		} else if m := verdictLine.FindStringSubmatch(text); m != nil {
			if rank(m[1]) > rank(l.Verdicts[m[2]]) {
				l.Verdicts[m[2]] = m[1]
			}
			if m[1] == "FAIL" {
				l.lines = append(l.lines, logLine{"", text})
			}
		} else if strings.HasPrefix(text, "    ") {
			l.lines = append(l.lines, logLine{current, text})
		} else {
			l.lines = append(l.lines, logLine{"", text})
		}
	}
	return l
}

// Failures returns the log without the lines of the tests that passed or skipped.
func (l Log) Failures() string {
	var b strings.Builder
	last := ""
	for _, line := range l.lines {
		if v := l.Verdicts[line.test]; v == "PASS" || v == "SKIP" {
			continue
		}
		if line.test != last && line.test != "" {
			b.WriteString("=== " + line.test + "\n")
		}
		last = line.test
		b.WriteString(line.text)
	}
	return b.String()
}

// Reasons returns a line for each test or subtest that failed and has logged something: its
// name and its messages. A test whose subtest failed is left out.
func (l Log) Reasons() (reasons []string) {
	parents := make(map[string]bool)
	for test, v := range l.Verdicts {
		for parent := path.Dir(test); v == "FAIL" && parent != "." && parent != "/"; parent = path.Dir(parent) {
			parents[parent] = true
		}
	}
	index := make(map[string]int)
	for _, line := range l.lines {
		if l.Verdicts[line.test] != "FAIL" || parents[line.test] {
			continue
		}
		if i, ok := index[line.test]; ok {
			reasons[i] += " / " + strings.TrimSpace(line.text)
		} else {
			index[line.test], reasons = len(reasons), append(reasons, line.test+": "+strings.TrimSpace(line.text))
		}
	}
	return reasons
}

// Unmet returns the message of each test that skipped because the machine lacks a tool or a
// permission. Such a message begins with "needs".
func (l Log) Unmet() map[string]string {
	unmet := make(map[string]string)
	for _, line := range l.lines {
		if m := needsLine.FindStringSubmatch(line.text); m != nil && l.Verdicts[line.test] == "SKIP" {
			unmet[line.test] = m[1]
		}
	}
	return unmet
}

// TopLevel returns the sorted top-level tests that have this verdict.
func (l Log) TopLevel(verdict string) (tests []string) {
	for test, v := range l.Verdicts {
		if v == verdict && !strings.Contains(test, "/") {
			tests = append(tests, test)
		}
	}
	slices.Sort(tests)
	return tests
}

// PassedWhole returns the top-level tests that passed without skipping a subtest.
func (l Log) PassedWhole() []string {
	tests := l.TopLevel("PASS")
	for test, v := range l.Verdicts {
		if top, _, _ := strings.Cut(test, "/"); v != "PASS" {
			tests = slices.DeleteFunc(tests, func(t string) bool { return t == top })
		}
	}
	return tests
}
