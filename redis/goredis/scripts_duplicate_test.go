package goredis_test

import "slices"

// duplicateTests cover requests that arrive twice.
func duplicateTests() []scriptTest {
	const held = "SET lock me:7 PX 5000"
	tests := []scriptTest{
		{
			name: "a duplicate acquire prevents an undo", before: []string{held, "SET fence 7::me PX 50000"},
			call: "acquire me 5000 1 1 0 8 1 0 ch.me m", want: "[1 US+0 7 1]", after: []string{"lock: me:7, 5000", "fence: 8::me, 86400000"},
		},
		{name: "an undo after a duplicate acquire", before: []string{held, "SET fence 8::me PX 50000"}, call: "release me 7 0 1 7", want: "[0 US+0]"},
		{
			name: "a duplicate acquire leaves another claim's fence alone", before: []string{held, "SET fence 9::you PX 50000"},
			call: "acquire me 5000 1 1 0 8 16 0 ch.me m", want: "[1 US+0 7 1]", after: []string{"lock: me:7, 5000", "fence: 9::you, 86400000"},
		},
		{
			name: "a duplicate acquire gets only the tokens that were reserved", before: []string{held, "SET fence 9::me PX 50000"},
			call: "acquire me 5000 1 1 0 0 16 0 ch.me m", want: "[1 US+0 7 3]", after: []string{"lock: me:7, 5000", "fence: 9::me, 86400000"},
		},
	}
	withReceipt := slices.Concat(scriptKeys[:5], []string{"receipt"})
	for _, end := range []struct {
		keys                   []string
		lock, call, done, lost string
	}{
		{[]string{"lock", "claims", "receipt"}, held, "leave me:7 42", "1", "0"},
		{[]string{"lock", "claims", "fence", "receipt", "counter"}, held, "leave me:7 42 10000", "1", "0"},
		{withReceipt, held, "release me 7 0 42", "[1 US+0]", "[-1 US+0 deleted]"},
		{withReceipt, "SET lock theirs", "revoke theirs f bob why 42", "[1 US+0]", "[-1 US+0 deleted]"},
	} {
		tests = append(tests, []scriptTest{
			{name: end.call + " leaves a receipt", keys: end.keys, before: []string{end.lock}, call: end.call, want: end.done, after: []string{"receipt: 42, 10000"}},
			{name: end.call + " finds its receipt", keys: end.keys, before: []string{"SET receipt 42 PX 5000"}, call: end.call, want: end.done},
			{name: end.call + " finds another receipt", keys: end.keys, before: []string{"SET receipt 41 PX 5000"}, call: end.call, want: end.lost},
		}...)
	}
	return tests
}
