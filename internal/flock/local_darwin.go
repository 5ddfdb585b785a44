package flock

import "syscall"

// Local reports whether dir is on a local file system, whose file locks this machine's kernel manages
// and every user of dir sees. If it is not, name is the kind of file system.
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
