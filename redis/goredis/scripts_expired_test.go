package goredis_test

import (
	"fmt"
	"slices"
)

// expiredEntryTests cover the removal of shares and waiters that have expired.
func expiredEntryTests() []scriptTest {
	many := func(command, each string, n int) string {
		for i := range n {
			command += fmt.Sprintf(each, i)
		}
		return command
	}
	const tryMutex = "acquire me 5000 1 1 0 0 1 9 ch.me m"
	tests := []scriptTest{
		{
			name: "a refused acquire removes an expired share, and wakes a waiter", before: append(twoShares(youWait...), "ZADD shares MS-1 me"),
			call: "acquire x 5000 1 1 0 0 1 0 ch.x x", want: "[0 US+0 0 8000 8 2 it h 2 5 MS+8 8000 8 1 ch.it i]", heard: "ch.you: go you",
			after: []string{"lock: #shares, 8000", youInLine, "shares: it=MS+8, 9000", "claims: #w=(2) " + itHolds + " " + youWoken + ", 9000", "fence: 8::it, 50000"},
		},
		{
			name: "a lock key without shares is free", before: append([]string{"SET lock #shares PX 5000", "HSET claims #w 5"}, youWait...),
			call: tryMutex, want: "[0 US+0 0 1000 0 3 you c 2 5 MS+1 8000 0 0 ch.you y]", heard: "ch.you: go you", after: []string{youInLine, "claims: " + youWoken + ", 9000"},
		},
		{
			name: "a weight without shares does not count", before: []string{"HSET claims #w 5", "SET fence 8::it"},
			call: "acquire me 5000 1 5 0 0 1 9 ch.me m", want: "[1 US+0 9 1]",
			after: []string{"lock: #shares, 5000", "shares: me=MS+5, 6000", "claims: #w=(1) me=(h 1 5 MS+5 5000 9 1 ch.me m), 6000", "fence: 9::me, 86400000"},
		},
		{
			name: "nothing is granted while shares of a deleted lock remain", before: []string{many("ZADD shares MS+9 it", " MS+5 s%d", 128), "PEXPIRE shares 9000"},
			call: "acquire me 5000 1 5 0 0 1 9 ch.me m", want: "[0 US+0 0 0 0 3  ]", after: []string{"shares: it=MS+9, 9000", "claims: #w=(0), 6000"},
		},
		{
			name: "a client retries immediately behind many expired waiters", before: []string{"SET lock it:7 PX 5000", many("ZADD line", " US-5 w%d", 129)},
			call: tryMutex, want: "[0 US+0 0 0 0 1 it:7 ]", after: []string{"lock: it:7, 5000"},
		},
	}
	for _, state := range []string{"w", "c"} {
		tests = append(tests, scriptTest{
			name:   "an expired waiter removes itself from the middle of the queue, in state " + state,
			before: slices.Concat(youWait, []string{"SET lock it:7 PX 5000", "ZADD line US+0 me", "HSET claims me '" + state + " 1 1 MS-1 5000 0 0 ch.me m'"}),
			call:   tryMutex, want: "[0 US+0 0 5000 0 1 it:7 ]",
			after: []string{"lock: it:7, 5000", youInLine, "claims: you=(w 2 5 MS+8 8000 0 0 ch.you y), 9000"},
		})
	}
	return tests
}
