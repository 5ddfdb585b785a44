package reload

import (
	"crypto/tls"
	"fmt"

	"github.com/pawlock/pawl/internal/textfile"
)

// TLS returns the configuration of a server, and a function that loads its certificate from
// two PEM files. Call that before the first connection, and when the files have changed.
func TLS(certFile, keyFile string) (*tls.Config, func() error) {
	v := &Value[tls.Certificate]{Read: func() (*tls.Certificate, error) {
		pair, err := textfile.KeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use --tls-cert %q with --tls-key %q: %w", certFile, keyFile, err)
		}
		return &pair, nil
	}}
	return &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return v.Get(), nil }}, v.Load
}
