//go:build !windows

package storeurl

// windowsPath returns nil, because [suggest] has the advice for a Unix path.
func windowsPath(string, []Opener) error { return nil }
