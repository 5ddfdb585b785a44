package doctor

import "golang.org/x/sys/unix"

// InMemory reports whether path is on a file system that a reboot empties.
func InMemory(path string) bool {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return false
	}
	return uint32(st.Type) == unix.TMPFS_MAGIC || uint32(st.Type) == unix.RAMFS_MAGIC
}
