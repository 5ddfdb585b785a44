package fencefile

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"unsafe"
)

const aclAttribute = "system.posix_acl_access"

// keepACL gives f the ACL of the file at the path old, which f will replace. With an ACL, the group bits
// of a mode are the ACL's mask, so the mode alone would give the group the rights of all named users.
func keepACL(f *os.File, old string) error {
	acl := make([]byte, 64<<10) // the kernel's limit for an attribute
	n, err := syscall.Getxattr(old, aclAttribute, acl)
	if errors.Is(err, syscall.ENODATA) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	} else if err != nil {
		return &fs.PathError{Op: "read the ACL of", Path: old, Err: err}
	}

	// By descriptor, because another user of the directory could replace f's name with a link.
	name := []byte(aclAttribute + "\x00")
	_, _, errno := syscall.Syscall6(syscall.SYS_FSETXATTR, f.Fd(), uintptr(unsafe.Pointer(&name[0])), uintptr(unsafe.Pointer(&acl[0])), uintptr(n), 0, 0)
	if errno != 0 {
		return &fs.PathError{Op: "keep the ACL of", Path: old, Err: errno}
	}
	return nil
}
