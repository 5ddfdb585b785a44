package goredis_test

// The waiter "dead" has the label y, and has missed its call.
func missedCallTests() []scriptTest {
	queue := func(dead, line string) []string {
		return []string{
			"SET lock it:7 PX 5000", "SET fence 7::it PX 50000", "ZADD line US-9 dead " + line,
			"HSET claims dead '" + dead + " 1 1 MS-1 8000 0 0 ch.you y' you 'w 1 1 MS+8 8000 0 0 ch.you y' me 'w 1 1 MS+8 8000 0 0 ch.me m'",
			"PEXPIRE claims 9000", "PEXPIRE line 9000",
		}
	}
	after := func(line, label, you string) []string {
		return []string{"lock: it:7, 5000", "line: " + line + ", 9000",
			"claims: me=(w 1 1 MS+8 8000 0 0 ch.me " + label + ") you=(" + you + " 8000 0 0 ch.you y), 9000", "fence: 7::it, 50000"}
	}
	const acquire, called, waits = "acquire me 8000 1 1 0 1 1 0 ch.me ", "c 1 1 MS+1", "w 1 1 MS+8"
	return []scriptTest{
		{
			name: "a release alerts the first waiter with another label",
			before: []string{
				"SET lock it:7 PX 5000", "ZADD line US-3 y/1 US-2 y/2 US-1 yy/1",
				"HSET claims y/1 'w 1 1 MS+8 8000 0 0 gone y' y/2 'w 1 1 MS+8 8000 0 0 gone y' yy/1 'w 1 1 MS+8 8000 0 0 ch.me yy'",
				"PEXPIRE claims 9000", "PEXPIRE line 9000",
			},
			call: "release it 7 0", want: "[1 US+0]", heard: "ch.me: next yy/1",
			after: []string{"line: y/1=US-3 y/2=US-2 yy/1=US-1, 9000",
				"claims: y/1=(c 1 1 MS+1 8000 0 0 gone y) y/2=(w 1 1 MS+8 8000 0 0 gone y) yy/1=(w 1 1 MS+8 8000 0 0 ch.me yy), 9000"},
		},
		{
			name: "a missed call reaches all with that label", before: queue("c", "US-3 me US-2 you"),
			call: acquire + "m", want: "[0 US+0 1 5000 7 1 it:7 ]", heard: "ch.you: go you", after: after("me=US-3 you=US-2", "m", called),
		},
		{
			name: "a restarted process calls those ahead with its label", before: queue("c", "US-3 you US-2 me"),
			call: acquire + "y", want: "[0 US+0 2 5000 7 1 it:7 ]", heard: "ch.you: go you", after: after("you=US-3 me=US-2", "y", called),
		},
		{
			name: "a slow process does not call its later waiters", before: queue("c", "US-3 me US-2 you"),
			call: acquire + "y", want: "[0 US+0 1 5000 7 1 it:7 ]", after: after("me=US-3 you=US-2", "y", waits),
		},
		{
			name: "a place that expired uncalled calls nobody", before: queue("w", "US-3 me US-2 you"),
			call: acquire + "m", want: "[0 US+0 1 5000 7 1 it:7 ]", after: after("me=US-3 you=US-2", "m", waits),
		},
	}
}
