package main

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A pass is the record of a job that has passed. The file of -passed has one on each line. Its caller
// must give each state of the source a new file.
type pass struct {
	Build string
	Only  []string // as in job
	Short bool

	Whole   []string // the tests that passed without skipping a subtest
	Skipped bool     // whether any test or subtest skipped
	Later   []testserver.Later
}

// passes are the jobs that passed in earlier runs.
type passes []pass

// readPasses returns the passes in the file name, which need not exist.
func readPasses(name string) (all passes, err error) {
	text, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.Lines(string(text)) {
		var p pass
		if json.Unmarshal([]byte(line), &p) == nil { // a killed run may leave half a line, whose job runs again
			all = append(all, p)
		}
	}
	return all, err
}

// find returns the pass of j in a run with or without -short.
func (all passes) find(j job, short bool) (pass, bool) {
	for _, p := range all {
		if p.Build == j.build.String() && slices.Equal(p.Only, j.only) && p.Short == short {
			return p, true
		}
	}
	return pass{}, false
}

// recordPass appends the pass of res to the file of -passed, if there is one.
func (o options) recordPass(res result) error {
	if o.passed == "" {
		return nil
	}
	f, err := os.OpenFile(o.passed, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	err = json.NewEncoder(f).Encode(pass{
		Build:   res.build.String(),
		Only:    res.only,
		Short:   o.short,
		Whole:   res.log.PassedWhole(),
		Skipped: strings.Contains(res.stdout, "--- SKIP"),
		Later:   res.later,
	})
	return errors.Join(err, f.Close())
}
