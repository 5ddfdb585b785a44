package goredis_test

// The ARGV of take.lua: ID, TTL, deadline, mode, candidate token, number of tokens.
func takeTests() []scriptTest {
	keys := []string{"lock", "claims", "fence"}
	tests := []scriptTest{
		{
			name:  "take a free key",
			call:  "take me 10000 0",
			want:  "US+0",
			after: []string{"lock: me:US+0, 10000", "fence: US+0::me, 86400000"},
		},
		{
			name:   "take a key that another had before",
			before: []string{"SET fence US-1::you PX 50000"},
			call:   "take me 10000 US+5",
			want:   "US+0",
			after:  []string{"lock: me:US+0, 10000", "fence: US+0::me, 86400000"},
		},
		{
			name:   "take a key after a token of few digits",
			before: []string{"SET fence 16::you PX 50000"},
			call:   "take me 10000 0",
			want:   "US+0",
			after:  []string{"lock: me:US+0, 10000", "fence: US+0::me, 86400000"},
		},
		{
			name:   "take with a candidate",
			before: []string{"SET fence US-1::you PX 50000"},
			call:   "take me 10000 0 0 US-0",
			want:   "US+0",
			after:  []string{"lock: me:US+0, 10000", "fence: US+0::me, 86400000"},
		},
		{
			name:  "take a block",
			call:  "take me 10000 0 0 0 2000001",
			want:  "US+0",
			after: []string{"lock: me:US+0, 10000", "fence: US+2::me, 86400000"},
		},
		{name: "take after the deadline", call: "take me 10000 US-1", want: "0"},
		{name: "take what is held", before: []string{"SET lock you:7 PX 5000"}, call: "take me 10000 0", want: "0"},
		{name: "take what a foreign client holds", before: []string{"SET lock theirs"}, call: "take me 10000 0", want: "0"},
		{
			name:   "take what somebody waits for",
			before: []string{"ZADD line US-2 you", "HSET claims you 'w 1 1 MS+8 8000 0 0 ch.you y'", "PEXPIRE claims 9000", "PEXPIRE line 9000"},
			call:   "take me 10000 0", want: "0",
		},
		{name: "take again what has ended", before: []string{"SET fence US-1::me PX 50000"}, call: "take me 10000 0", want: "0"},
		{name: "take after a token ahead of the clock", before: []string{"SET fence US+100::you PX 50000"}, call: "take me 10000 0", want: "0"},
		{name: "take after a token that no clock reaches", before: []string{"SET fence 9007199254740000::you PX 50000"}, call: "take me 10000 0", want: "0"},
		{name: "take after a token that is none", before: []string{"SET fence what PX 50000"}, call: "take me 10000 0", want: "0"},
		{name: "take with a candidate that is behind", before: []string{"SET fence US-1::you PX 50000"}, call: "take me 10000 0 0 US-2", want: "0"},
		{name: "take with a candidate too far ahead", before: []string{"SET fence US-1::you PX 50000"}, call: "take me 10000 0 0 US+5", want: "0"},
		{name: "take with an old candidate and no fence", call: "take me 10000 0 0 US-5", want: "0"},
	}
	for i := range tests {
		tests[i].keys = keys
	}
	return tests
}

// The ARGV of leave.lua: the lock key's value, the request's number, and the channel on which to
// publish the release.
func leaveTests() []scriptTest {
	held := []string{"SET lock me:7 PX 5000", "SET fence 7::me PX 50000"}
	fence := []string{"fence: 7::me, 50000"}
	tests := []scriptTest{
		{name: "leave", before: held, call: "leave me:7", want: "1", after: fence},
		{name: "leave and tell others", before: held, call: "leave me:7 1 pawl:free:lock:k", want: "1", heard: "pawl:free:lock:k: US", after: fence},
		{name: "leave what has ended", before: held[1:], call: "leave me:7", want: "0"},
		{name: "leave what another holds", before: held, call: "leave you:7 1 pawl:free:lock:k", want: "0"},
		{name: "leave what is held with another token", before: held, call: "leave me:8", want: "0"},
		{
			name:   "leave what somebody waits for",
			before: append(held[:2:2], "ZADD line US-2 you", "HSET claims you 'w 1 1 MS+8 8000 0 0 ch.you y'", "PEXPIRE claims 9000", "PEXPIRE line 9000"),
			call:   "leave me:7 1 pawl:free:lock:k", want: "0",
		},
	}
	for i := range tests {
		tests[i].keys = []string{"lock", "claims"}
	}
	return tests
}
