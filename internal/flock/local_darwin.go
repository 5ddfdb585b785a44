package flock

import "syscall"

// Local reports whether dir is on a local file system. On such a file system this machine's kernel
// manages the file locks, so every process that uses dir sees them. If dir is not local, name is the
// kind of its file system.
func Local(dir string) (name string, local bool) {
	const mntLocal = 0x1000
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return "", true // assume a local file system; the first access to a record reports any real problem
	}
	var b []byte
	for _, c := range st.Fstypename {
		if c == 0 {
			break
		}
		b = append(b, byte(c))
	}
	return string(b), st.Flags&mntLocal != 0
}
