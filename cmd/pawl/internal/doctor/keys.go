package doctor

// Keys judges n, the number of things that a store has for keys, held or released. From many on
// they burden the server: harm says how, and do says what helps.
func (e *Exam) Keys(check string, n, many int64, things, harm, do string) {
	if n < many {
		e.Found(check, Pass, "", "", "%s: %d", things, n)
		return
	}
	e.Found(check, Warn, "", do, "%s: %d; %s", things, n, harm)
}

// FewerKeys is what helps on each store against too many keys.
const FewerKeys = "hash the IDs in your keys into a fixed number of keys"
