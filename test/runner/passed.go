package main

import (
	"encoding/json"
	"os"
	"strings"
)

// A pass lists the tests of a build that passed, without skipping a subtest, in the run with -short.
type pass struct {
	Tests []string
	All   bool // Tests covers the whole build
}

// readPassed returns the tests of each build that have already passed. CI runs make test and then make
// test-all, which would otherwise run them twice. Skipping them is safe, because test/rules ensures
// that with -short a test either skips or runs in full.
func (o options) readPassed() (passed map[string]pass, err error) {
	if o.passed == "" || o.short {
		return nil, nil
	}
	text, err := os.ReadFile(o.passed)
	if err != nil {
		return nil, err
	}
	return passed, json.Unmarshal(text, &passed)
}

func (o options) writePassed(first []result) error {
	if o.passed == "" {
		return nil
	}
	passed := make(map[string]pass)
	for _, res := range first {
		if res.err == nil {
			passed[res.build.String()] = pass{res.log.PassedWhole(), !strings.Contains(res.stdout, "--- SKIP")}
		}
	}
	text, err := json.Marshal(passed)
	if err != nil {
		return err
	}
	return os.WriteFile(o.passed, text, 0o600)
}
