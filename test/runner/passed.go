package main

import (
	"encoding/json"
	"os"
	"strings"
)

// A pass has the tests of a build that have passed whole in the run with -short.
type pass struct {
	Tests []string
	All   bool // the build has no other test
}

// readPassed returns the pass of each build.
// CI runs make test and then make test-all, and would run those twice. With -short a test either
// skips or does all its work: test/rules sees to that.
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
