package fencefile

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// maxSize limits how much is read of a file that may have been named by mistake.
const maxSize = 32 << 20

// readFile returns the text of f. A file of marks must open at any size, so the limit is
// only for a file without the last line of a [table].
func readFile(f *os.File) ([]byte, error) {
	limit := int64(maxSize)
	if info, err := f.Stat(); err == nil && info.Size() > limit {
		tail := make([]byte, 32)
		if _, err := f.ReadAt(tail, info.Size()-int64(len(tail))); err == nil && bytes.Contains(tail, []byte("\nend ")) {
			limit = info.Size()
		}
	}
	text, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("%s exceeds the limit of %d MiB, and lacks the last line that a guard writes: check the file name", f.Name(), maxSize>>20)
	}
	return text, err
}
