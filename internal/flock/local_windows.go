package flock

import (
	"path/filepath"
	"syscall"
	"unsafe"
)

// Local reports whether dir is on a local file system, whose file locks this machine's kernel manages
// and every user of dir sees. If it is not, name is the kind of file system.
func Local(dir string) (name string, local bool) {
	const driveRemote = 4
	root, err := syscall.UTF16PtrFromString(filepath.VolumeName(dir) + `\`)
	if err != nil {
		return "", true // assume a local file system; the first access to a record reports any real problem
	}
	kind, _, _ := kernel32("GetDriveTypeW").Call(uintptr(unsafe.Pointer(root)))
	return "a network drive", kind != driveRemote
}
