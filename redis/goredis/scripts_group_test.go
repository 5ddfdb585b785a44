package goredis_test

import (
	"slices"
	"strings"
)

// groupTests cover the waiters that fit together, and their cache in the field #g. The claim h holds
// one unit throughout.
func groupTests() []scriptTest {
	state := func(line, claims string) []string {
		return []string{"SET lock #shares PX 8000", "SET fence 7::h PX 50000", "ZADD shares MS+8 h", "ZADD line " + line,
			"HSET claims #w 1 h 'h 1 9 MS+8 8000 7 1 ch.h h' " + claims, "PEXPIRE claims 9000", "PEXPIRE shares 9000", "PEXPIRE line 9000"}
	}
	const holder = " h=(h 1 9 MS+8 8000 7 1 ch.h h) "
	waiting := func(line, cache, claims string) []string {
		return []string{"lock: #shares, 8000", "line: " + line + ", 9000", "shares: h=MS+8, 9000",
			"claims: " + cache + "#w=(1)" + holder + claims + ", 9000", "fence: 7::h, 50000"}
	}
	granted := func(line, cache, claims string) []string {
		return []string{"lock: #shares, 8000", "line: " + line + ", 9000", "shares: me=MS+5 h=MS+8, 9000",
			"claims: " + cache + "#w=(2)" + holder + claims + ", 9000", "fence: 8::me, 86400000"}
	}
	const (
		try, queue = "acquire me 5000 1 9 0 0 1 8 ch.me m", "acquire me 5000 1 9 0 1 1 8 ch.me m"
		grant      = "[1 US+0 8 1]"
		refusal    = "[0 US+0 0 1000 7 2 h h 1 9 MS+8 8000 7 1 ch.h h]"

		setYou, you = "you 'c 1 9 MS+1 8000 0 0 ch.you y' ", "you=(c 1 9 MS+1 8000 0 0 ch.you y)"
		setIt, it   = "it 'c 1 9 MS+1 8000 0 0 ch.it i' ", "it=(c 1 9 MS+1 8000 0 0 ch.it i) "
		setMe, me   = "me 'c 1 9 MS+1 5000 0 0 ch.me m' ", "me=(h 1 9 MS+5 5000 8 1 ch.me m) "
		setWriter   = "it 'w 9 9 MS+8 8000 0 0 ch.it i' "
		writer      = "it=(w 9 9 MS+8 8000 0 0 ch.it i) "
		meWaits     = "me=(w 1 9 MS+5 5000 0 0 ch.me m) "
	)
	return []scriptTest{
		{
			name: "a new share passes a waiter that fits beside it", before: state("US-3 you", setYou),
			call: try, want: grant, heard: "ch.you: go you", after: granted("you=US-3", "", me+you),
		},
		{name: "a new share does not take a waiter's units", before: state("US-3 you", "you 'c 8 9 MS+1 8000 0 0 ch.you y'"), call: try, want: refusal},
		{name: "a new share respects a waiter's smaller capacity", before: state("US-3 you", "you 'c 1 2 MS+1 8000 0 0 ch.you y'"), call: try, want: refusal},
		{name: "a new share does not pass a writer behind the group", before: state("US-3 you US-2 it", setYou+setWriter), call: try, want: refusal},
		{name: "a new share does not pass a waiter without a record", before: state("US-3 you US-2 it", setYou), call: try, want: refusal},
		{
			name: "a waiting share does not pass a writer", before: state("US-3 you US-2 it US-1 me", setYou+setWriter+setMe),
			call: queue, want: "[0 US+0 3 1000 7 2 h h 1 9 MS+8 8000 7 1 ch.h h]", after: waiting("you=US-3 it=US-2 me=US-1", "", writer+meWaits+you),
		},
		{
			name: "a share that joins directly behind the group watches the head", before: state("US-3 you", "you 'c 8 9 MS+1 8000 0 0 ch.you y'"),
			call: queue, want: "[0 US+0 2 1000 7 3 you c 8 9 MS+1 8000 0 0 ch.you y]",
			after: waiting("you=US-3 me=US+0", "", meWaits+"you=(c 8 9 MS+1 8000 0 0 ch.you y)"),
		},
		{
			name: "the last member is granted first", before: state("US-3 you US-2 it US-1 me", setYou+setIt+setMe+"#g '3 3 9 3 US-1 me'"),
			call: queue, want: grant, heard: "ch.you: go you, ch.it: next it", after: granted("you=US-3 it=US-2", "#g=(2 2 9 2 US-1 it) ", it+me+you),
		},
		{
			name: "a member that gives up leaves the cache valid", before: state("US-3 you US-2 me", setYou+setMe+"#g '2 2 9 2 US-2 me'"),
			call: "release me 0 0", want: "[1 US+0]", after: waiting("you=US-3", "#g=(1 1 9 1 US-2 you) ", you),
		},
		{
			name: "a share gives up without a cache", before: state("US-3 you US-2 me", setYou+setMe),
			call: "release me 0 0", want: "[1 US+0]", after: waiting("you=US-3", "", you),
		},
		{
			name:   "a share that polls wakes the head once, and not itself",
			before: state("US-3 you US-2 me", "you 'w 1 9 MS+8 8000 0 0 ch.you y' me 'w 1 9 MS+5 5000 0 0 ch.me m'"),
			call:   queue, want: grant, heard: "ch.you: go you", after: granted("you=US-3", "#g=(1 1 9 1 US-2 you) ", me+you),
		},
		{
			name: "the only member removes the cache", before: state("US-3 me US-2 it", setMe+setWriter+"#g '1 1 9 1 US-3 me'"),
			call: "release me 0 0", want: "[1 US+0]", after: waiting("it=US-2", "", strings.TrimSpace(writer)),
		},
		{
			name:   "the group's capacity rises when its smallest member leaves",
			before: state("US-3 you US-2 me US-1 it", setYou+"me 'c 1 3 MS+1 5000 0 0 ch.me m' it 'w 1 9 MS+8 8000 0 0 ch.it i' #g '2 2 3 1 US-2 me'"),
			call:   "release me 0 0", want: "[1 US+0]", heard: "ch.it: go it", after: waiting("you=US-3 it=US-1", "#g=(2 2 9 2 US-1 it) ", it+you),
		},
		{
			name:   "a member is woken only once, and the waiter behind the group is alerted",
			before: state("US-4 x US-3 you US-2 me US-1 it", "x 'w 9 9 MS+8 8000 0 0 ch.x x' me 'w 1 9 MS+5 5000 0 0 ch.me m' "+setYou+setWriter+"#g '9 9 9 9 US-2 me'"),
			call:   "release x 0 0", want: "[1 US+0]", heard: "ch.it: next it", after: waiting("you=US-3 me=US-2 it=US-1", "#g=(2 2 9 2 US-2 me) ", writer+meWaits+you),
		},
		{
			name: "a member that asks again as a writer leaves the group", before: state("US-3 you US-2 me", setYou+setMe+"#g '2 2 9 2 US-2 me'"),
			call: "acquire me 5000 9 9 0 1 1 8 ch.me m", want: "[0 US+0 2 1000 7 2 h h 1 9 MS+8 8000 7 1 ch.h h]",
			after: waiting("you=US-3 me=US-2", "", "me=(w 9 9 MS+5 5000 0 0 ch.me m) "+you),
		},
		{
			name: "a member that asks again for more units passes nobody", before: state("US-3 you US-2 me", "you 'c 2 9 MS+1 8000 0 0 ch.you y' "+setMe+"#g '2 3 9 2 US-2 me'"),
			call: "acquire me 5000 7 9 0 1 1 8 ch.me m", want: "[0 US+0 2 1000 7 2 h h 1 9 MS+8 8000 7 1 ch.h h]",
			after: waiting("you=US-3 me=US-2", "", "me=(w 7 9 MS+5 5000 0 0 ch.me m) you=(c 2 9 MS+1 8000 0 0 ch.you y)"),
		},
		{name: "a downgrade does not resize a waiter", before: state("US-2 me", setMe), call: "acquire me 5000 1 5 0 2 1 8 ch.me m", want: "[-1 US+0 expired]"},
		{
			name:   "a stale cache does not hide a writer in the last member's place",
			before: state("US-3 you US-2 it", setYou+setWriter+"#g '2 2 9 2 US-1 gone'"), call: try, want: refusal,
		},
		{
			name:   "a stale cache does not hide a writer ahead of a member that joined again",
			before: state("US-5 you US-2 it US-1 x", setYou+setWriter+"x 'w 1 9 MS+8 8000 0 0 ch.x x' #g '3 3 9 3 US-3 x'"), call: try, want: refusal,
		},
		{
			name:   "a wrong cache does not exceed the capacity",
			before: slices.Concat(state("US-3 you", setYou+"#g '1 0 99 1 US-3 you'"), []string{"HSET claims #w 9"}), call: try, want: refusal,
		},
		{
			name:   "a release removes a stale cache, which blocks the fast path",
			before: []string{"SET lock me:7 PX 5000", "HSET claims #g '2 2 9 2 US-1 gone'", "PEXPIRE claims 9000"},
			call:   "release me 7 0", want: "[1 US+0]", after: []string{},
		},
	}
}
