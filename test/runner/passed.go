package main

import (
	"encoding/json"
	"os"
)

// readPassed returns, for each build, the tests that have passed whole in the run with -short.
// CI runs make test and then make test-all, and would run those twice. With -short a test either
// skips or does all its work: test/rules sees to that.
func (o options) readPassed() (passed map[string][]string, err error) {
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
	if o.passed == "" || !o.short {
		return nil
	}
	passed := make(map[string][]string)
	for _, res := range first {
		if res.err == nil {
			passed[res.build.String()] = res.log.passedWhole()
		}
	}
	text, err := json.Marshal(passed)
	if err != nil {
		return err
	}
	return os.WriteFile(o.passed, text, 0o600)
}
