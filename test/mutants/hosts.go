package main

// hostMutants break each condition that keeps the clients of one PostgreSQL URL on one server.
func hostMutants() []mutant {
	in := func(file, name, from, to string) mutant {
		return mutant{"hosts: " + name, "sqlstore/pgnotify/" + file, []change{{from, to}}, suite{"sqlstore/pgnotify", "TestWhichHostGetsAConnection"}}
	}
	by := func(dir, test string, m mutant) mutant { m.suite = suite{dir, test}; return m }
	return []mutant{
		in("choice.go", "two writers are not compared", "if i < 0 {", "if i < 99 {"),
		in("choice.go", "a slow host is overtaken", "case slices.ContainsFunc(before, answer.pending):", "case false:"),
		in("choice.go", "a full host is passed over", "case slices.ContainsFunc(before, answer.rejects):", "case false:"),
		in("choice.go", "later hosts are not heard", "case !r.waited &&", "case false &&"),
		in("choice.go", "silence ends a split", "a.timedOut() && !w", "false && !w"),
		in("choice.go", "a client moves to any server", "case w.lacksLocksOf(current.server):", "case false:"),
		in("choice.go", "a client leaves a full server", "case a.rejects():", "case false:"),
		in("server.go", "a stranger is a successor", "s.system == other.system && ", ""),
		in("server.go", "a client returns to a former primary", " || other.succeeds(s)", ""),
		in("hosts.go", "a client never asks again", "go h.watch()", ""),
		by("sqlstore/pgnotify", "TestAnOlderRoundEndsNoSplit", in("choice.go", "an older round ends a split", "c.split != r.split", "false")),
		by("test/sqlstore", "TestAPromotionBesideThePrimaryIsRefused", in("hosts.go", "open connections outlast a split", "if !h.choice.allows(", "if false && !h.choice.allows(")),
	}
}
