package doctor

// Keys records the finding about n, the number of entries that the store keeps for held and released
// keys. It warns if n is at least many. The text things names the entries, harm says how they burden
// the server, and do gives the remedy.
func (e *Exam) Keys(check string, n, many int64, things, harm, do string) {
	if n < many {
		e.Found(check, Pass, "", "", "%s: %d", things, n)
		return
	}
	e.Found(check, Warn, "", do, "%s: %d; %s", things, n, harm)
}

// FewerKeys is the advice against too many keys that applies to every store.
const FewerKeys = "hash the IDs in your keys into a fixed number of keys"
