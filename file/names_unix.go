//go:build unix && !solaris && !illumos && !aix

package file

import (
	"io"
	"os"
	"syscall"
)

// namesFrom reads one block of names from the directory dir, starting at the offset at. It also
// returns the offset of the next block, which is 0 again after the last name. The cost does not depend
// on the size of the directory. Offsets are specific to the file system, but stay valid after the
// directory is reopened, because NFS servers rely on that.
func namesFrom(dir string, at int64) (names []string, next int64) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, 0
	}
	defer d.Close()
	fd := int(d.Fd())
	if _, err := syscall.Seek(fd, at, io.SeekStart); err != nil {
		return nil, 0
	}
	block := make([]byte, blockSize)
	n, err := syscall.ReadDirent(fd, block)
	if err != nil || n <= 0 {
		return nil, 0
	}
	_, _, names = syscall.ParseDirent(block[:n], -1, nil)
	if next, err = syscall.Seek(fd, 0, io.SeekCurrent); err != nil {
		return names, 0
	}
	return names, next
}
