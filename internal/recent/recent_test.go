package recent

import "testing"

func TestTheOldestIsForgotten(t *testing.T) {
	var m Map[int, string]
	if _, ok := m.Get(0); ok {
		t.Error("an empty map knows a key")
	}
	for i := range size {
		m.Set(i, "a")
	}
	m.Set(0, "b") // updating a key evicts nothing, and does not make the key newer
	if v, ok := m.Get(0); !ok || v != "b" {
		t.Errorf("a key that was set again: got %q, %v, want b", v, ok)
	}
	m.Set(size, "a")
	m.Set(size+1, "a")
	for k, want := range map[int]bool{0: false, 1: false, 2: true, size: true, size + 1: true} {
		if _, ok := m.Get(k); ok != want {
			t.Errorf("key %d after two more: got %v, want %v", k, ok, want)
		}
	}
}
