package storeurl

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/pawlock/pawl/internal/textfile"
)

// TLS has the settings for certificates. The fields are paths of PEM files.
type TLS struct {
	CA        string // of authorities; the system's if empty
	Cert, Key string // the client's
	Insecure  bool   // any certificate will do
}

// Config reads the files, each of at most 4 MiB. It leaves ServerName empty.
func (o TLS) Config() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: o.Insecure}
	if o.CA != "" {
		pem, err := textfile.Read(o.CA, textfile.MaxPEM)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return nil, fmt.Errorf("%s has no certificate", o.CA)
		}
	}
	if o.Cert != "" {
		pair, err := textfile.KeyPair(o.Cert, o.Key)
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
