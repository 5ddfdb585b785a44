package goredis_test

// ARGV of a rejoin: as for an acquire, with the mode 3, the floor 20 and the token 7.
func rejoinTests() []scriptTest {
	const call = "acquire me 10000 1 1 0 3 1 20 7 label"
	restored := []string{"lock: me:7, 10000", "fence: 20::me, 86400000"}
	return []scriptTest{
		{name: "rejoin an empty server", call: call, want: "[1 US+0 7 1]", after: restored},
		{
			name: "rejoin after a release request", call: call, before: []string{"HSET claims !me 'a US-1 MS+9 3 bobwhy'"},
			want: "[1 US+0 7 1]", after: []string{restored[0], "claims: !me=(a US-1 MS+9 3 bobwhy), -1", restored[1]},
		},
		{
			name: "rejoin after an expiry", call: call, before: []string{"SET fence 7::me PX 50000"},
			want: "[1 US+0 7 1]", after: restored,
		},
		{
			name: "rejoin after the attempt of a waiter", call: call, before: []string{"SET fence 19::you PX 50000"},
			want: "[1 US+0 7 1]", after: restored,
		},
		{
			name: "rejoin where the counter has reached the floor", call: call, before: []string{"SET fence 20::me PX 50000"},
			want: "[-1 US+0 expired]",
		},
		{
			name: "rejoin where another program holds", call: call, before: []string{"SET lock theirs PX 5000"},
			want: "[-1 US+0 stolen]",
		},
		{
			name: "rejoin what was released with a Keep", call: call, before: []string{"SET lock me:7:kept PX 5000", "SET fence 7::me PX 50000"},
			want: "[-1 US+0 expired]",
		},
		{
			name: "rejoin after a force", call: call, before: []string{"HSET claims !me 'f US-1 MS+60 3 annwhy'", "PEXPIRE claims 60000"},
			want: "[-1 US+0 forced f US-1 ann why]",
		},
		{name: "rejoin after the deadline", call: "acquire me 10000 1 1 US-1 3 1 20 7 label", want: "[-2 US+0]"},
	}
}

func rejoinQuarantineTests() []scriptTest {
	const call = "acquire me 10000 1 1 0 3 1 US+0 7 label 60000 1000 'a b'"
	return []scriptTest{
		{
			name: "rejoin during the quarantine", keys: scriptKeys, call: call,
			before: []string{"SET node 'RUNID US+30 US-60 US-10 61000000 60000 1000 a b' PX 99000"},
			want:   "[-3 US+0 30000]",
		},
		{
			name: "rejoin where a lost counter may have reached the floor", keys: scriptKeys, call: call,
			before: []string{"SET node 'RUNID US-9 US+0 US-100 61000000 60000 1000 a b' PX 99000"},
			want:   "[-1 US+0 deleted]",
		},
		{
			name: "rejoin with the fence of an old snapshot", keys: scriptKeys, call: call,
			before: []string{"SET node 'RUNID US-9 US-60 US-100 61000000 60000 1000 a b' PX 99000", "SET fence 5:00000000:you PX 50000"},
			want:   "[1 US+0 7 1]",
			after:  []string{"lock: me:7, 10000", "fence: US+0:00000000:me, 86400000", "node: RUNID US-9 US-60 US-100 61000000 60000 1000 a b, 99000"},
		},
	}
}
