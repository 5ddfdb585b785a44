//go:build unix

package lab

// deaths returns the scenarios in which a client dies.
func deaths() []Scenario {
	return []Scenario{
		{
			Name: "no-ttl", Title: "The holder dies, and its lock has no TTL", Store: "Redis",
			Guarantee: "Expiry", Predicted: []Anomaly{HeldForEver}, play: diesHolding("setnx", "while it is working"),
		},
		{
			Name: "setnx-expire", Title: "A client dies between SETNX and EXPIRE", Store: "Redis",
			Guarantee: "Expiry", Predicted: []Anomaly{HeldForEver}, play: diesHolding("expire", "before it sends EXPIRE"),
		},
		{
			Name: "getset", Title: "A client's GETSET clears the holder's TTL, and the client dies before EXPIRE", Store: "Redis",
			Guarantee: "Ownership", Predicted: []Anomaly{HeldForEver}, play: diesAsking,
		},
		{
			Name: "crashed", Title: "The holder of a pawl lock dies", Store: "Redis or file",
			Guarantee: "Expiry", play: diesWithPawl,
		},
	}
}

// diesHolding returns a script in which client A takes the lock with plain Redis commands and is then
// killed. The argument where describes, for the report, the point at which A is killed.
func diesHolding(behaviour, where string) func(*stage) {
	return func(s *stage) {
		store := s.redis("redis")
		a, b := s.process("A", behaviour, store.url()), store.diy("B")
		a.next()
		a.crash(where)
		b.lock(long)
		s.record("redis", Note, "reports that %s has no TTL: it stays until somebody deletes it manually", key)
	}
}

func diesAsking(s *stage) {
	store := s.redis("redis")
	a, b := s.process("A", "getset", store.url()), s.process("B", "getset", store.url())
	a.next()
	a.goOn()
	a.next()
	b.next()
	b.crash("before it sends EXPIRE")
	a.goOn()
	a.next()
	s.record("redis", Note, "reports that %s has no TTL: it stays until somebody deletes it manually", key)
}

func diesWithPawl(s *stage) {
	store := s.anyPlace()
	a, b := s.process("A", "pawl", store.url()), s.client("B", store.backend(), long)
	a.next()
	a.crash("while it is working")
	b.acquire()
}
