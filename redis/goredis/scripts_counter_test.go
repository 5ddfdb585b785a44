package goredis_test

import "strings"

// counterTests returns the cases in which the scripts get a slot counter.
func counterTests() []scriptTest {
	const behind, ahead = "SET counter US-5::US-9 PX 50000", "SET counter US+100::US-9 PX 50000"
	const asBehind, asAhead = "counter: US-5::US-9, 50000", "counter: US+100::US-9, 50000"
	const done = "[1 US+0]"
	tests := []scriptTest{
		{name: "take behind the counter", before: []string{ahead}, call: "take me 10000 0", want: "0"},
		{name: "take never lowers the counter", before: []string{ahead, "SET fence US-1::you PX 50000"}, call: "take me 10000 0 16", want: "0"},
		{name: "take compares no candidate with the counter", before: []string{behind}, call: "take me 10000 0 0 US+1", want: "0"},
		{
			name: "take leaves the counter alone", before: []string{behind}, call: "take me 10000 0", want: "US+0",
			after: []string{"lock: me:US+0, 10000", "fence: US+0::me, 86400000", asBehind},
		},
		{
			name: "take raises the counter, but not by a large block", before: []string{behind}, call: "take me 10000 0 16 0 2000001", want: "US+0",
			after: []string{"lock: me:US+0, 10000", "fence: US+2::me, 86400000", "counter: US+0::US-9, 86400000"},
		},
		{
			name: "acquire behind the counter", before: []string{ahead}, call: "acquire me 10000 1 1 0 0 1 0 ch.me m", want: "[1 US+0 US+100 1]",
			after: []string{"lock: me:US+100, 10000", "fence: US+100::me, 86400000", asAhead},
		},
		{
			name: "acquire keeps the counter for a day after its time", before: []string{ahead}, call: "acquire me 10000 1 1 0 16 1 0 ch.me m", want: "[1 US+0 US+100 1]",
			after: []string{"lock: me:US+100, 10000", "fence: US+100::me, 86400000", "counter: US+100::US-9, 86500000"},
		},
		{
			name: "acquire gives the counter no floor and no large block", before: []string{"SET fence US+100::you PX 50000"},
			call: "acquire me 10000 1 1 0 16 2000000 0 ch.me m", want: "[1 US+0 US+100 2000000]",
			after: []string{"lock: me:US+100, 10000", "fence: US+102::me, 86400000", "counter: US+0::US+0, 86400000"},
		},
		{
			name: "a share raises the counter", before: []string{behind}, call: "acquire me 5000 1 9 0 16 1 0 ch.me m", want: "[1 US+0 US+0 1]",
			after: []string{"lock: #shares, 5000", "shares: me=MS+5, 6000", "claims: #w=(1) me=(h 1 9 MS+5 5000 US+0 1 ch.me m), 6000",
				"fence: US+0::me, 86400000", "counter: US+0::US-9, 86400000"},
		},
		{
			name: "take creates the counter", call: "take me 10000 0 16", want: "US+0",
			after: []string{"lock: me:US+0, 10000", "fence: US+0::me, 86400000", "counter: US+0::US+0, 86400000"},
		},
		{name: "acquire with an unreadable counter", before: []string{"SET counter what"}, call: "acquire me 10000 1 1 0 0 1 0 ch.me m", want: "BADFENCE"},
		{name: "renew what the counter has seen", before: []string{behind}, call: "renew me US-7 10000 0", want: "[-1 US+0 expired]"},
		{name: "renew what is older than the counter", before: []string{behind}, call: "renew me US-20 10000 0", want: "[-1 US+0 deleted]"},
		{name: "renew what is newer than the counter", before: []string{behind}, call: "renew me US-2 10000 0", want: "[-1 US+0 deleted]"},
		{
			name: "release with a Keep and a counter", before: []string{"SET lock me:7 PX 5000", "SET fence 7::me PX 90000", behind},
			call: "release me 7 20000 1 0 10000", want: done,
			after: []string{"lock: me:7:kept, 20000", "claims: #f=(70000 7), 20000", "fence: 7::me, 30000", asBehind},
		},
		{
			name: "an undo lets the claim ask again", before: []string{"SET lock me:7 PX 5000", "SET fence 7::me PX 90000"},
			call: "release me 7 0 1 7", want: done, after: []string{"fence: 7::, 90000"},
		},
	}
	for call, want := range map[string]string{"leave me:7 1 10000": "1", "release me 7 0 1 0 10000": done} {
		const held = "SET lock me:7 PX 5000"
		name := strings.Fields(call)[0]
		tests = append(tests, []scriptTest{
			{name: name + " at the counter", before: []string{held, "SET fence US-5::me PX 90000", behind}, call: call, want: want, after: []string{"fence: US-5::me, 10000", asBehind}},
			{name: name + " above the counter", before: []string{held, "SET fence US-4::me PX 90000", behind}, call: call, want: want, after: []string{"fence: US-4::me, 90000", asBehind}},
			{name: name + " without a fence", before: []string{held, behind}, call: call, want: want, after: []string{asBehind}},
			{name: name + " without a counter", before: []string{held, "SET fence US-5::me PX 90000"}, call: call, want: want, after: []string{"fence: US-5::me, 90000"}},
		}...)
	}
	for i, test := range tests {
		tests[i].keys = append(scriptKeys[:5:5], "counter")
		if strings.HasPrefix(test.call, "take") || strings.HasPrefix(test.call, "leave") {
			tests[i].keys = []string{"lock", "claims", "fence", "counter"}
		}
	}
	return tests
}

// A counter that another incarnation of the server wrote may be out of date, so the token jumps ahead,
// but only once.
func counterQuarantineTests() (tests []scriptTest) {
	for incarnation, want := range map[string]struct{ token, life string }{"0123abcd": {"US+101", "86501000"}, "INCARNATION": {"US+100", "86500000"}} {
		tests = append(tests, scriptTest{
			name: "acquire with a counter of " + incarnation, keys: append(scriptKeys[:5:5], "counter"),
			before: []string{"SET counter US+100:" + incarnation + ":US-9 PX 50000"},
			call:   "acquire me 10000 1 1 0 16 1 0 ch.me m 60000 0 x", want: "[1 US+0 " + want.token + " 1]",
			after: []string{"lock: me:" + want.token + ", 10000", "fence: " + want.token + ":INCARNATION:me, 86400000", "counter: " + want.token + ":INCARNATION:US-9, " + want.life},
		})
	}
	return tests
}
