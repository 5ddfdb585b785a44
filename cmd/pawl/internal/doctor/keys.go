package doctor

// Keys records a finding about n, the number of entries that the store keeps for held and released
// keys. The finding is a warning if n is at least the argument many.
//
// Three arguments supply the finding's text: things is what the entries are called, harm says how they
// burden the server, and do is the remedy.
func (e *Exam) Keys(check string, n, many int64, things, harm, do string) {
	if n < many {
		e.Found(check, Pass, "", "", "%s: %d", things, n)
		return
	}
	e.Found(check, Warn, "", do, "%s: %d; %s", things, n, harm)
}

// FewerKeys is advice for a store that has too many keys. It applies to every kind of store.
const FewerKeys = "hash the IDs in your keys into a fixed number of keys"
