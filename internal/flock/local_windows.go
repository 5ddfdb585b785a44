package flock

import (
	"path/filepath"
	"syscall"
	"unsafe"
)

// Local reports whether dir is on a local file system. On such a file system this machine's kernel
// manages the file locks, so every process that uses dir sees them. If dir is not local, name is the
// kind of its file system.
func Local(dir string) (name string, local bool) {
	const driveRemote = 4
	if resolved, err := filepath.EvalSymlinks(dir); err == nil { // a link on a local drive may lead to a share
		dir = resolved
	}
	root, err := syscall.UTF16PtrFromString(filepath.VolumeName(dir) + `\`)
	if err != nil {
		return "", true // assume a local file system; the first access to a record reports any real problem
	}
	kind, _, _ := kernel32("GetDriveTypeW").Call(uintptr(unsafe.Pointer(root)))
	return "a network drive", kind != driveRemote
}
