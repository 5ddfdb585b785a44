// Package pemfile reads files with certificates, keys and credentials.
package pemfile

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// Limit is the largest size of a file. The bundle of all public authorities fits many times.
const Limit = 4 << 20

// Read returns the file without a byte order mark. It refuses one that is larger than Limit.
func Read(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, Limit+1))
	if len(b) > Limit {
		return nil, fmt.Errorf("%q is larger than the limit of %d MiB: name a file with only certificates, a key or credentials", name, Limit>>20)
	}
	return []byte(strings.TrimPrefix(string(b), "\ufeff")), err
}
