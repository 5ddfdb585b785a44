//go:build unix

package testserver

import (
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"syscall"
)

// giveTo makes the named user the owner of dir, if this process runs as root.
func giveTo(name, dir string) error {
	if os.Getuid() != 0 {
		return nil
	}
	uid, gid, err := idsOf(name)
	if err != nil {
		return err
	}
	return os.Chown(dir, uid, gid)
}

// runAs makes cmd run as the named user, if this process runs as root.
func runAs(cmd *exec.Cmd, name string) {
	if os.Getuid() != 0 {
		return
	}
	if uid, gid, err := idsOf(name); err == nil { // giveTo has already reported any error
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	}
}

func idsOf(name string) (uid, gid int, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, 0, err
	}
	if uid, err = strconv.Atoi(u.Uid); err != nil {
		return 0, 0, err
	}
	gid, err = strconv.Atoi(u.Gid)
	return uid, gid, err
}
