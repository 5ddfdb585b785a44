package main

// redisSpecMutants are mistakes in the Redis scripts that their specification must find by itself.
func redisSpecMutants() []mutant {
	in := func(name, file, old, new string) mutant {
		return mutant{"Redis specification: " + name, file, []change{{old, new}}, suite{"redis/goredis", "TestTheScriptsFollowTheSpecification"}}
	}
	return []mutant{
		in("the fast path passes waiters", take, "'EXISTS', lock, KEYS[2]", "'EXISTS', lock"),
		in("the fast path ignores the last token", take, "f > token or ", ""),
		in("the fast path revives a grant", take, " or string.find(f, id, 1, true)", ""),
		in("the fast path counts a larger block", take, "tonumber(ARGV[6]) <= 16", "tonumber(ARGV[6]) <= 17"),
		in("the fast path ignores the deadline", take, " or ARGV[3] ~= '0' and now > ARGV[3]", ""),
		in("the fast path shortens any fence", leave, " and string.sub(f, 1, 16) < high", ""),
		in("a claim passes the queue", acquire, "if room and turn then", "if room then"),
		in("a claim's own weight does not count", prelude, "w < c and units + w <= c", "w < c and units <= c"),
		in("a new share passes a blocked waiter", phase+"pass.lua", "elseif not behind then", "else"),
		in("a late duplicate revives a grant", acquire, " and lastid ~= id and", " and"),
		in("a downgrade grants", acquire, "if downgrade then return lost() end", ""),
		in("a retry revives a minimum hold", phase+"retry_exclusive.lua", "if kept ~= '' then return lost() end", ""),
		in("a downgrade frees nothing", phase+"retry_record.lua", "units = units - tonumber(w) + weight", ""),
		in("an expired share frees nothing", phase+"expire.lua", "units = units - tonumber(weighs or 0)", ""),
		in("a block reserves only one token", phase+"grant.lua", "token + block - 1", "token"),
		in("a server in quarantine grants", phase+"quarantine.lua", "if now < ends and not downgrade then", "if false then"),
	}
}
