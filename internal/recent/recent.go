// Package recent provides a bounded map of the most recently added keys. Backends use it, for example,
// to remember how claims ended.
package recent

// size is how many keys a Map remembers.
const size = 4096

// A Map keeps the values of the last 4096 keys that were added. The zero value is an empty map. It is
// not safe for concurrent use.
type Map[K comparable, V any] struct {
	values map[K]V
	ring   []K // a ring buffer of the keys in values; once it is full, ring[next] is the oldest
	next   int
}

// Get returns the value of k, and false if k is not remembered.
func (m *Map[K, V]) Get(k K) (V, bool) {
	v, ok := m.values[k]
	return v, ok
}

// Set remembers v for k. If k is new and the map is full, the oldest key is forgotten.
func (m *Map[K, V]) Set(k K, v V) {
	if m.values == nil {
		m.values = make(map[K]V)
	}
	if _, ok := m.values[k]; !ok {
		if len(m.ring) < size {
			m.ring = append(m.ring, k)
		} else {
			delete(m.values, m.ring[m.next])
			m.ring[m.next] = k
			m.next = (m.next + 1) % size
		}
	}
	m.values[k] = v
}
