package goredis_test

import "fmt"

func evictionTests() (tests []scriptTest) {
	const mayEvict = 4 // the flag of the mode
	for _, server := range []struct {
		mode            int
		info            string
		takes, acquires bool
	}{
		{mayEvict, "evicted_keys:3 maxmemory:99 maxmemory_policy:volatile-lru", false, false},
		{mayEvict + 16, "evicted_keys:3 maxmemory:99 maxmemory_policy:volatile-lru", false, false},
		{0, "evicted_keys:3 maxmemory:99 maxmemory_policy:volatile-lru", true, true},
		{mayEvict, "evicted_keys:0 maxmemory:99 maxmemory_policy:volatile-lru", true, true},
		{mayEvict, "evicted_keys:3 maxmemory:0 maxmemory_policy:volatile-lru", false, true},
		{mayEvict, "evicted_keys:3 maxmemory:99 maxmemory_policy:noeviction", false, true},
	} {
		granted := []string{"lock: me:US+0, 5000", "fence: US+0::me, 86400000"}
		take := scriptTest{keys: []string{"lock", "claims", "fence"}, call: fmt.Sprint("take me 5000 0 ", server.mode), want: "0"}
		if server.takes {
			take.want, take.after = "US+0", granted
		}
		acquire := scriptTest{call: fmt.Sprintf("acquire me 5000 1 1 0 %d 1 0 ch.me m", server.mode), want: "EVICTS"}
		if server.acquires {
			acquire.want, acquire.after = "[1 US+0 US+0 1]", granted
		}
		for _, test := range []scriptTest{take, acquire} {
			test.name, test.info = test.call+" with "+server.info, server.info
			tests = append(tests, test)
		}
	}
	return tests
}
