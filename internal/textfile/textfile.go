// Package textfile reads text files of a limited size.
package textfile

import (
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"strings"
)

// MaxPEM is the maximum size of a file with certificates, a key or credentials. It is many times the
// size of a bundle of all public CAs.
const MaxPEM = 4 << 20

// Read returns a file's text, without a UTF-8 byte order mark. It rejects a file of more than limit
// bytes instead of truncating it, because truncation could change its meaning.
func Read(name string, limit int64) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(b)) > limit {
		return "", tooLarge(name, limit)
	}
	return strings.TrimPrefix(string(b), "\ufeff"), err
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
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		return pair, fmt.Errorf("%w: give a certificate and its key, as PEM in UTF-8", err)
	}
	return pair, nil
}

// Check rejects a device, or a file of more than limit bytes, which another library would read whole. It
// leaves a missing file to that library.
func Check(limit int64, names ...string) error {
	for _, name := range names {
		switch info, err := os.Stat(name); {
		case err != nil, name == os.DevNull, isNull(info):
		case info.Mode()&os.ModeDevice != 0:
			return fmt.Errorf("%q is a device: name a file", name)
		case info.Size() > limit:
			return tooLarge(name, limit)
		}
	}
	return nil
}

func isNull(info os.FileInfo) bool {
	null, err := os.Stat(os.DevNull)
	return err == nil && os.SameFile(info, null)
}

func tooLarge(name string, limit int64) error {
	return fmt.Errorf("%q is larger than the limit of %g MiB: shorten it, or name another file", name, float64(limit)/(1<<20))
}
