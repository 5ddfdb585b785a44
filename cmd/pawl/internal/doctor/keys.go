package doctor

// Keys records the finding about n, the number of entries that the store keeps for held and released
// keys. It warns if n has reached the threshold. The last three arguments are for the message: what
// the entries are called, how they burden the server, and the remedy.
func (e *Exam) Keys(check string, n, many int64, things, harm, do string) {
	if n < many {
		e.Found(check, Pass, "", "", "%s: %d", things, n)
		return
	}
	e.Found(check, Warn, "", do, "%s: %d; %s", things, n, harm)
}

// FewerKeys is the advice against too many keys that applies to every store.
const FewerKeys = "hash the IDs in your keys into a fixed number of keys"
