// Package textfile reads files as people save them.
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

// MaxPEM limits a file with certificates, a key or credentials. The bundle of all public
// authorities fits many times.
const MaxPEM = 4 << 20

// Read returns the text of a file, see [Decode]. It refuses one of more than limit bytes,
// because a part of a file may mean something else than the whole.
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

// TooLarge returns the error for a file above its limit.
func TooLarge(name string, limit int64) error {
	return fmt.Errorf("%q is larger than the limit of %g MiB: shorten it, or name another file", name, float64(limit)/(1<<20))
}

// Decode returns the text of a file without its byte order mark, and with LF at the ends of
// lines. It decodes UTF-16, which PowerShell writes.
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
