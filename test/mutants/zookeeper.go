package main

// zooKeeperMutants has a mutant for each condition that guards a grant, a token or a session's size.
func zooKeeperMutants() []mutant {
	in := func(test string) func(name, file, from, to string) mutant {
		return func(name, file, from, to string) mutant {
			return mutant{"ZooKeeper: " + name, "zookeeper/" + file, []change{{from, to}}, suite{"zookeeper", test}}
		}
	}
	guard, sweep, pool := in("TestGuards"), in("TestSweep"), in("TestNoSessionOutgrowsATransaction")
	listing, complete := in("TestACrowdSharesAListing"), in("TestAListingIsCompleteUntilANodeIsCreated")
	travel, pipeline := in("TestAClaimMovesSafelyBetweenProcesses"), in("TestReadsFollowACreate")
	try := in("TestATryWaitsOnlyForSharesThatLeaveRoom")
	return []mutant{
		try("try: a waiter's last attempt waits", "try.go", "hasNode && l.entries[i].Queue", "false"),
		try("try: it waits for a dead waiter", "try.go", "w.readSent.After(stalls)", "false"),
		try("try: the next waiter counts as dead too", "try.go", "w.path != path", `w.path == ""`),
		try("try: it overlooks a writer", "try.go", "l.skipped == 0", "true"),
		try("try: it ignores a waiter's capacity", "try.go", "case e.Queue:", "case false:"),
		try("try: another try without room rejects it", "try.go", "case e.Queue:", "default:"),
		try("try: it ignores its weight", "try.go", "units+int64(c.Weight)", "units+1"),

		sweep("a sweep deletes any version of a record", "sweep.go", "Version: st.Version", "Version: -1"),

		in("TestNoReadOvertakesASlowCreate")("the reads overtake the create", "pipeline.go", "p.next[path] = f", "go f()"),
		pipeline("a read between two copies of a create counts", "pipeline.go", "disorders.Load() != disorders", "disorders.Load() < disorders"),
		pipeline("the reads of the first create count for the second", "pipeline.go", "if early = read; ", "if early == nil {\nearly = read\n}\nif "),
		pipeline("a grant leaves a second copy of its create", "fastpath.go", "l.stat.NumChildren > 1", "false"),
		pipeline("a release leaves a second copy of its create", "pipeline.go", "a.countNodes(a.c.ID, 1)", ""),
		in("TestNoGrantOutlivesItsSession")("the next session bounds a grant", "grant.go", "expiries.Load() != expiries", "expiries.Load() < expiries"),
		in("TestAHandshakeIsNotMistakenForACreate")("a greeting is taken for a create", "connection.go", "connected := w.dialer.current.Load() == w", "connected := true"),

		guard("a claim is granted without room", "acquire.go", "case l.room(i, c):", "case true:"),
		guard("a new claim takes itself for the only one", "fastpath.go", "l.stat.NumChildren == 1", "l.stat.NumChildren >= 1"),
		guard("a share overtakes one that has no token yet", "line.go", "Held: e.Token != 0, Expires", "Held: true, Expires"),
		travel("a process grants what has run out there", "acquire.go", `a.endReason(a.c.ID) != ""`, "false"),
		travel("a claim that has moved away counts as ended", "acquire.go", "b.endReason(c.ID) == released", `b.endReason(c.ID) != ""`),
		travel("Close does not wait for a move", "grant.go", "\tdefer b.use()()\n", ""),
		travel("Close does not wait for a move without an answer", "grant.go", "end := b.use()", "end := func() {}"),
		travel("a claim moves into a closed backend", "grant.go", "if b.stopped() {\n", "if false {\n"),
		travel("a session that is being closed grants", "ends.go", " || b.ending", ""),
		travel("an older copy of an acquire undoes what we know of its grant", "ends.go", "if st == nil {", "if false {"),
		travel("a release is refused after its deletion", "remove.go", "case b.endReason(c.ID) == released:", "case false:"),
		guard("the slow path grants the key's last claim again", "acquire.go", "case l.knows(a.c.ID), ", "case "),
		guard("the fast path grants the key's last claim again", "fastpath.go", "case err != nil, l.knows(a.c.ID):", "case err != nil:"),
		guard("a kept claim is granted again", "grant.go", "if e.Kept {", "if false {"),
		guard("the slow path grants too late", "acquire.go", "driver.Late(a.ctx); err != nil", "driver.Late(a.ctx); false"),
		guard("a new claim is granted too late", "fastpath.go", "err = driver.Late(a.ctx)", "_ = a.ctx"),
		guard("a waiter is granted too late", "fastpath.go", "<-listed, driver.Late(a.ctx))", "<-listed)"),
		guard("a holder is confirmed again", "fastpath.go", "o == nil || o.data.Token != 0 ||", "o == nil ||"),
		guard("a grant ignores the version of the key", "grant.go", "LastID: c.ID}), Version: l.stat.Version", "LastID: c.ID}), Version: -1"),
		guard("a grant ignores the version of its node", "grant.go", "Data: encode(d), Version: e.stat.Version", "Data: encode(d), Version: -1"),
		guard("a claim that has run out is granted", "grant.go", "if !b.keep(e.path, o, d, res[1].Stat) {", "if !b.keep(e.path, o, d, res[1].Stat) && false {"),
		guard("a waiter is granted in another's session", "acquire.go", "case e.stat.EphemeralOwner != b.conn.SessionID():", "case false:"),
		guard("a refusal deletes any version", "remove.go", "return b.remove(e.path, e.stat.Version)", "return b.remove(e.path, -1)"),
		guard("an attempt takes back any version", "remove.go", "Delete(path, 0)", "Delete(path, -1)"),
		guard("a sync decides", "line.go", "func (b *backend) catchUp() error {", "func (b *backend) catchUp() error {\nif true {\nreturn b.syncWithLeader()\n}"),
		guard("memory decides after a write without an answer", "grant.go", "b.invalidate(o.path)", "_ = o"),

		guard("a claim is renewed in another's session", "grant.go", "if e.stat.EphemeralOwner != b.conn.SessionID() {", "if false {"),
		guard("a move leaves the key's version", "grant.go", "&zk.SetDataRequest{Path: l.dir, Data: encode(l.meta), Version: l.stat.Version}", "&zk.SetDataRequest{Path: b.o.Root, Version: -1}"),
		guard("a move takes any version", "remove.go", "DeleteRequest{Path: e.path, Version: e.stat.Version}", "DeleteRequest{Path: e.path, Version: -1}"),
		guard("a move goes to the end of the queue", "grant.go", "d.Place = e.place()", ""),
		guard("a claim that moves is lost", "hold.go", "if l.missed(c.ID) {", "if false {"),

		guard("a quick renewal takes any token", "grant.go", " || o.data.Token != c.Grant.Token || o.data.Kept {", " || o.data.Kept {"),
		guard("a slow renewal takes any token", "hold.go", " || !c.Downgrade && l.entries[i].Token != c.Grant.Token", ""),
		guard("a quick renewal revives a kept claim", "grant.go", " || o.data.Kept {", " {"),
		guard("a slow renewal revives a kept claim", "hold.go", " || l.entries[i].Kept", ""),
		guard("a waiter downgrades", "hold.go", " || l.entries[i].Token == 0", ""),
		guard("a quick renewal writes any version", "grant.go", "encode(d), o.version)", "encode(d), -1)"),
		guard("a slow renewal writes any version", "grant.go", "encode(d), e.stat.Version)\n\tif err != nil {\n\t\tb.invalidate", "encode(d), -1)\n\tif err != nil {\n\t\tb.invalidate"),
		guard("a claim that is being deleted is renewed", "ends.go", "if o.over {\n\t\treturn false", "if false {\n\t\treturn false"),
		guard("a claim that was deleted is renewed", "ends.go", "if before != nil || ", "if "),

		guard("a waiter ends a holder early", "remove.go", "s.since.Add(e.TTL + e.TTL/50)", "s.since.Add(e.TTL / 2)"),
		guard("a waiter counts from an older renewal", "ends.go", "s = firstSeen{e.stat.Version, e.read}", "if s.version = e.stat.Version; !ok {\ns.since = e.read\n}"),
		guard("a waiter ends any version", "remove.go", "Delete(e.path, e.stat.Version); err != nil &&", "Delete(e.path, -1); err != nil &&"),

		guard("a token ignores the zxid", "grant.go", "max(uint64(e.stat.Czxid), l.Last+1)", "l.Last + 1"),
		guard("a token ignores the last one", "grant.go", "max(uint64(e.stat.Czxid), l.Last+1)", "uint64(e.stat.Czxid)"),
		guard("the fast path ignores the record", "fastpath.go", "l.Last = max(l.Last, l.record.Last)", ""),
		guard("the slow path ignores the record", "line.go", "l.Last = max(l.Last, l.record.Last)", ""),
		guard("a floor is not recorded", "hold.go", "m.Last, r.Last = floor, floor", "m.Last = floor"),
		guard("any candidate is the token", "grant.go", "c.Floor <= d.Token+maxFloorLead", "true"),
		guard("a block runs past the greatest token", "grant.go", "if last > driver.MaxToken {", "if false {"),

		listing("a listing overlooks a holder that has moved", "listing.go", " && created(st) <= s.created", ""),
		listing("a listing takes a deletion for a creation", "listing.go", "(uint32(st.Cversion) + uint32(st.NumChildren)) / 2", "uint32(st.Cversion)"),
		listing("a listing counts a node behind a gap", "listing.go", "s.early[number] = name", "s.early[number], s.created = name, uint32(number)"),
		listing("a listing ignores the nodes of its crowd", "waitergroup.go", "if c != nil && err == nil {", "if false {"),
		listing("a node that was taken back counts", "remove.go", "a.countNodes(a.c.ID, -1)", "_ = a"),
		listing("a listing drops a node that is there", "front.go", "if e.vanished() {", "if true {"),
		listing("a listing hides a claim's second node", "waitergroup.go", " && !f.repeated", ""),
		listing("a listing hides a claim that has just moved", "waitergroup.go", "f.near != nil && ", ""),
		listing("a listing keeps any number of names that are gone", "waitergroup.go", "s.surplus(&l.stat) > int(l.stat.NumChildren)/16", "false"),
		listing("a place counts waiters that have left", "line.go", "l.skipped-f.surplus(&l.stat)", "l.skipped"),
		listing("memory stands for a node that may be gone", "line.go", " && !l.someGone", ""),
		listing("a crowd overlooks the holders behind its first read", "front.go", "if l.skipped == 0 || ", "if true || "),
		listing("a crowd counts from an older renewal", "line.go", "b.updateFirstSeen(l.key, l.entries)", ""),
		listing("a crowd of writers takes the fast path", "fastpath.go", `t.own != "" && c.Exclusive() && a.waiterGroup(a.dir(c.Key)) == nil`, `t.own != "" && c.Exclusive()`),
		complete("a listing outlives the node of its key", "listing.go", "s.czxid == st.Czxid && ", ""),
		complete("a listing trusts a counter at its end", "listing.go", " && s.created < lastNumber", ""),
		in("TestAClaimWithRoomPassesTheWaiters")("overdue waiters become urgent", "line.go", "if t.urgency < overdue {", "if true {"),
		in("TestAWaitersClaimStateIsNotEvicted")("a long queue loses its trails", "claimstates.go", "return w.claimState, true", "_ = w"),
		in("TestFastPath")("a waiter reads the node that was deleted", "wait.go", "if w.deleted {", "if false {"),

		in("TestTheGrantTellsTheEffectiveTTL")("a grant outlasts its session", "grant.go", "min(g.TTL, b.dialer.sessionTimeout()-age-age/50)", "g.TTL - age"),
		in("TestASessionThatIsTooShort")("any session is long enough", "session.go", "agreed < 2*b.o.TickTime", "false"),
		pool("a session takes any number of nodes", "pool.go", "case b.load.bytes+size > p.limit:", "case false:"),
		pool("a node without an answer takes no room", "ends.go", "if raced(err) || b.hadNoEffect(err) {\n\t\tfree()", "free()\nfree = func() {}\nif raced(err) || b.hadNoEffect(err) {"),
	}
}
