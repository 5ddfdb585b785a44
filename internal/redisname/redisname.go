// Package redisname has the rules that Redis applies to the names of its keys.
package redisname

import "strings"

// HashTag returns where the hash tag of name begins and ends, by the rules of Redis
// Cluster. The tag is the text between the first { and the first } after it. If that text
// is empty, there is no tag, and the whole name decides the slot: start and end then span it.
func HashTag(name string) (start, end int, ok bool) {
	open := strings.IndexByte(name, '{')
	if open < 0 {
		return 0, len(name), false
	}
	n := strings.IndexByte(name[open+1:], '}')
	if n <= 0 {
		return 0, len(name), false
	}
	return open + 1, open + 1 + n, true
}

// Pattern returns the SCAN pattern for the keys that begin with prefix.
func Pattern(prefix string) string { return globEscaper.Replace(prefix) + "*" }

var globEscaper = strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`, `\`, `\\`)
