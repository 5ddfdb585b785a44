// Package lendtest imitates a web framework that only lends its strings to a handler, as Fiber does.
package lendtest

import "unsafe"

// Handle calls handler, and then overwrites each string that it got from lend, as the next
// request would.
func Handle(handler func(lend func(string) string)) {
	var lent [][]byte
	handler(func(s string) string {
		b := []byte(s)
		lent = append(lent, b)
		return unsafe.String(unsafe.SliceData(b), len(b))
	})
	for _, b := range lent {
		for i := range b {
			b[i] = '#'
		}
	}
}
