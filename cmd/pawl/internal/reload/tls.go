package reload

import (
	"crypto/tls"
	"fmt"

	"github.com/pawlock/pawl/internal/textfile"
)

// TLS returns a server's TLS configuration, and a function that loads its certificate and key from PEM
// files. Call that function before the first connection, and whenever the files have changed.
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
