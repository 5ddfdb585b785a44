package fencefile

import (
	"maps"
	"testing"
)

// RoundTrip checks that text is either rejected, or parses to the same marks after it is encoded
// again.
func RoundTrip(t *testing.T, text []byte) {
	first, err := parse(text)
	if err != nil {
		return
	}
	second, err := parse(first.encode())
	if err != nil || !maps.Equal(first, second) {
		t.Errorf("%q is %v, and after a round trip %v, %v", text, first, second, err)
	}
}
