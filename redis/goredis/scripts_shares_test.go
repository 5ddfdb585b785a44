package goredis_test

import "slices"

// The claim you waits for two of five units. These are its commands, and its state once it is woken.
var youWait = []string{"ZADD line US-1 you", "HSET claims you 'w 2 5 MS+8 8000 0 0 ch.you y'", "PEXPIRE claims 9000", "PEXPIRE line 9000"}

const youInLine, youWoken = "line: you=US-1, 9000", "you=(c 2 5 MS+1 8000 0 0 ch.you y)"

// twoShares lets the claims me and it hold three units and two, and then runs more commands.
func twoShares(more ...string) []string {
	return append([]string{"SET lock #shares PX 8000", "SET fence 8::it PX 50000", "ZADD shares MS+3 me MS+8 it",
		"HSET claims #w 5 me 'h 3 5 MS+3 3000 7 1 ch.me m' it 'h 2 5 MS+8 8000 8 1 ch.it i'", "PEXPIRE claims 9000", "PEXPIRE shares 9000"}, more...)
}

const itHolds = "it=(h 2 5 MS+8 8000 8 1 ch.it i)"

func downgradeTests() []scriptTest {
	return []scriptTest{
		{
			name: "a writer downgrades, and wakes a share", before: append([]string{"SET lock me:7 PX 5000", "SET fence 7::me PX 50000"}, youWait...),
			call: "acquire me 5000 1 5 0 2 1 0 ch.me m", want: "[1 US+0 7 1]", heard: "ch.you: go you",
			after: []string{"lock: #shares, 5000", youInLine, "shares: me=MS+5, 6000",
				"claims: #w=(1) me=(h 1 5 MS+5 5000 7 1 ch.me m) " + youWoken + ", 9000", "fence: 7::me, 86400000"},
		},
		{
			name: "a share downgrades, and wakes a share", before: twoShares(youWait...),
			call: "acquire me 5000 1 5 0 2 1 0 ch.me m", want: "[1 US+0 7 1 1]", heard: "ch.you: go you",
			after: []string{"lock: #shares, 8000", youInLine, "shares: me=MS+5 it=MS+8, 9000",
				"claims: #w=(3) " + itHolds + " me=(h 1 5 MS+5 5000 7 1 ch.me m) " + youWoken + ", 9000", "fence: 8::it, 86400000"},
		},
		{name: "a downgrade grants no share", call: "acquire me 5000 1 5 0 2 1 0 ch.me m", want: "[-1 US+0 deleted]"},
		{name: "a downgrade grants no free key", call: "acquire me 5000 1 1 0 2 1 0 ch.me m", want: "[-1 US+0 deleted]"},
	}
}

// endedShareTests end a holder in each way, and then use a share that has ended.
func endedShareTests() []scriptTest {
	const done, expired = "[1 US+0]", "[-1 US+0 expired]"
	const forced = "claims: !me=(f US+0 MS+3600 3 bobwhy) #n=(2:me) "
	const youWaits = "you=(w 2 5 MS+8 8000 0 0 ch.you y)"
	withReceipt := slices.Concat(scriptKeys[:5], []string{"receipt", "counter"})
	const counter, asCounter = "SET counter US-5::US-9 PX 50000", "counter: US-5::US-9, 50000"
	tests := []scriptTest{
		{
			name: "a released share leaves a receipt, and wakes a waiter", keys: withReceipt, before: twoShares(youWait...),
			call: "release me 7 0 42", want: done, heard: "ch.you: go you",
			after: []string{"lock: #shares, 8000", youInLine, "shares: it=MS+8, 9000", "claims: #w=(2) " + itHolds + " " + youWoken + ", 9000", "fence: 8::it, 50000", "receipt: 42, 10000"},
		},
		{
			name: "a kept share tells the waiter, and leaves the fence to the other share", keys: withReceipt, before: append(twoShares(youWait...), counter),
			call: "release me 7 20000 42 0 1000", want: done, heard: "ch.you: go you",
			after: []string{"lock: #shares, 20000", youInLine, "shares: it=MS+8 me=MS+20, 21000",
				"claims: #w=(5) " + itHolds + " me=(k 3 5 MS+20 20000 7 1 ch.me m) " + youWaits + ", 21000", "fence: 8::it, 50000", asCounter, "receipt: 42, 10000"},
		},
		{
			name: "a kept lock tells the waiter", before: append([]string{"SET lock me:7 PX 5000"}, youWait...),
			call: "release me 7 20000", want: done, heard: "ch.you: go you", after: []string{"lock: me:7:kept, 20000", youInLine, "claims: " + youWaits + ", 9000"},
		},
		{
			name: "the last live share frees the key", before: twoShares("ZADD shares MS-1 it", youWait[0], "HSET claims you 'w 1 1 MS+8 8000 0 0 ch.you y'", youWait[3]),
			call: "release me 7 0", want: done, heard: "ch.you: go you",
			after: []string{youInLine, "shares: it=MS-1, 9000", "claims: #w=(5) " + itHolds + " you=(c 1 1 MS+1 8000 0 0 ch.you y), 9000", "fence: 8::it, 50000"},
		},
		{
			name: "a forced share leaves the other's weight", before: twoShares(), call: "revoke me f bob why", want: done,
			after: []string{"lock: #shares, 8000", "shares: it=MS+8, 9000", forced + "#w=(2) " + itHolds + ", 3600000", "fence: 8::it, 50000"},
		},
		{
			name: "a forced lock wakes a waiter", before: append([]string{"SET lock me:7 PX 5000"}, youWait...),
			call: "revoke me f bob why", want: done, heard: "ch.you: go you", after: []string{youInLine, forced + youWoken + ", 3600000"},
		},
		{
			name: "a forced foreign lock wakes a waiter", before: append([]string{"SET lock theirs"}, youWait...),
			call: "revoke theirs f bob why", want: done, heard: "ch.you: go you", after: []string{youInLine, "claims: " + youWoken + ", 9000"},
		},
		{name: "a share is not released with another token", before: twoShares(), call: "release me 6 0", want: expired},
		{name: "a second release does not end a kept share", before: twoShares("HSET claims me 'k 3 5 MS+3 3000 7 1 ch.me m'"), call: "release me 7 0", want: done},
		{name: "a release request is no forced release", before: []string{"SET fence 7::me", "HSET claims !me 'a US-1 MS+9 3 bobwhy'"}, call: "renew me 7 5000 0", want: expired},
	}
	for _, end := range []struct{ how, command, want string }{
		{"has expired", "HSET claims me 'h 3 5 MS-1 3000 7 1 ch.me m'", expired},
		{"has lost its record", "HDEL claims me", expired},
		{"is not among the shares", "ZREM shares me", expired},
		{"has lost the lock key to another holder", "SET lock theirs PX 5000", "[-1 US+0 stolen]"},
	} {
		for _, call := range []string{"renew me 7 5000 0", "release me 7 0", "revoke me f bob why", "acquire me 5000 1 5 0 2 1 0 ch.me m"} {
			tests = append(tests, scriptTest{name: call + ", but the share " + end.how, before: twoShares(end.command), call: call, want: end.want})
		}
	}
	return tests
}
