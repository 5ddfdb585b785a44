// Package textfile reads text files, whatever byte order mark and line endings an editor has saved
// them with.
package textfile

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf16"
)

// MaxPEM is the maximum size of a file with certificates, a key or credentials. It is many times the
// size of a bundle of all public CAs.
const MaxPEM = 4 << 20

// Read returns a file's text, decoded by [Decode]. It rejects a file of more than limit bytes instead
// of truncating it, because truncation could change its meaning.
func Read(name string, limit int64) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(b)) > limit {
		return "", TooLarge(name, limit)
	}
	return Decode(b), err
}

// KeyPair reads a certificate and its key, each of at most MaxPEM bytes.
func KeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := Read(certFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(keyFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair([]byte(cert), []byte(key))
}

// TooLarge returns the error for a file that exceeds its size limit.
func TooLarge(name string, limit int64) error {
	return fmt.Errorf("%q is larger than the limit of %g MiB: shorten it, or name another file", name, float64(limit)/(1<<20))
}

// Decode returns a file's text without its byte order mark, and with LF line endings. It also decodes
// UTF-16, which PowerShell writes.
func Decode(b []byte) string {
	text := string(b)
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(b) == 0 || len(b)%2 != 0 || order.Uint16(b) != 0xfeff {
			continue
		}
		units := make([]uint16, len(b)/2)
		for i := range units {
			units[i] = order.Uint16(b[2*i:])
		}
		text = string(utf16.Decode(units))
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
}
