// Package kubename knows which names Kubernetes accepts, and which a user's Roles permit.
package kubename

import "strings"

// IsNamespace reports whether a namespace can have that name.
func IsNamespace(name string) bool { return len(name) <= 63 && isLabel(name) }

// IsLease reports whether a Lease can have that name.
func IsLease(name string) bool {
	for part := range strings.SplitSeq(name, ".") {
		if !isLabel(part) {
			return false
		}
	}
	return len(name) <= 253
}

// isLabel reports whether s is a part of a DNS name, of any length.
func isLabel(s string) bool {
	return s != "" && s[0] != '-' && s[len(s)-1] != '-' && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}
