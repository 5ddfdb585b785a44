package fencefile_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pawlock/pawl"
)

func TestAWriteKeepsTheACL(t *testing.T) {
	const attribute, noID = "system.posix_acl_access", ^uint32(0)
	type entry struct {
		Tag, Rights uint16
		ID          uint32
	}
	// The owner and user 1234 may write, and the group and others may do nothing.
	want, _ := binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, []entry{{1, 6, noID}, {2, 6, 1234}, {4, 0, noID}, {16, 6, noID}, {32, 0, noID}})
	path := filepath.Join(t.TempDir(), "fence")
	write := func(number uint64) {
		if err := guard(t, path).Do(t.Context(), "r", pawl.Token{Key: "k", Number: number}, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}

	write(1)
	if err := syscall.Setxattr(path, attribute, want, 0); err != nil {
		t.Skip("needs a file system with ACLs:", err)
	}
	write(2)
	got := make([]byte, 1024)
	n, err := syscall.Getxattr(path, attribute, got)
	if err != nil || !bytes.Equal(got[:n], want) {
		t.Errorf("got the ACL %x and %v, want %x", got[:max(n, 0)], err, want)
	}
}
