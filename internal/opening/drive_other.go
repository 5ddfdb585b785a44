//go:build !windows

package opening

// drivePath returns false, because only Windows has drive letters.
func drivePath(string) (native string, ok bool) { return "", false }
