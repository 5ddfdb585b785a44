package fencefile

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// maxSize limits how much is read from a file that is not a token file, in case the user gave the
// wrong path.
const maxSize = 32 << 20

// readFile returns the contents of f. A real token file must be readable at any size, so maxSize
// applies only if the file does not end with the "end" line of a [table].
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
