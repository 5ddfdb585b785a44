// Package kubename knows which names Kubernetes accepts, and which a user's Roles permit.
package kubename

import "strings"

// IsNamespace reports whether name is a valid Kubernetes namespace name.
func IsNamespace(name string) bool { return len(name) <= 63 && isLabel(name) }

// IsLease reports whether name is a valid name for a Kubernetes Lease.
func IsLease(name string) bool {
	for part := range strings.SplitSeq(name, ".") {
		if !isLabel(part) {
			return false
		}
	}
	return len(name) <= 253
}

// isLabel reports whether s is a valid lower-case DNS label, ignoring the limit on its length.
func isLabel(s string) bool {
	return s != "" && s[0] != '-' && s[len(s)-1] != '-' && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}
