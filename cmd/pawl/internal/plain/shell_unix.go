//go:build unix

package plain

// Shell returns s as one word of a shell, so that what is printed can be pasted.
func Shell(s string) string { return POSIXShell(s) }
