//go:build !unix || solaris || illumos || aix

package file

// namesFrom returns no names, because Go can't resume the listing of a directory on this system.
func namesFrom(string, int64) (names []string, next int64) { return nil, 0 }
