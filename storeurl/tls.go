package storeurl

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/pawlock/pawl/internal/textfile"
)

// TLS holds a URL's certificate settings. CA, Cert and Key are paths to PEM files.
type TLS struct {
	CA        string // the trusted CA certificates; empty for the system's
	Cert, Key string // the client certificate and its private key
	Insecure  bool   // skip verification of the server's certificate
}

// Config builds a [tls.Config] from the files, which may be up to 4 MiB each. It leaves
// ServerName empty. If Cert and Key are regular files, each handshake reads them again, in case
// the certificate was renewed.
func (o TLS) Config() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: o.Insecure}
	if o.CA != "" {
		pem, err := textfile.Read(o.CA, textfile.MaxPEM)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return nil, fmt.Errorf("%s contains no PEM certificate in UTF-8", o.CA)
		}
	}
	if o.Cert != "" {
		pair, err := textfile.KeyPair(o.Cert, o.Key)
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{pair}
		if isRegular(o.Cert) && isRegular(o.Key) { // a pipe can be read only once, so it is not reloaded
			c.GetClientCertificate = o.reload(pair)
		}
	}
	return c, nil
}

// reload returns a GetClientCertificate function that reads the certificate and key files for each
// handshake. If that fails, it uses the last good certificate, because the two files may be in the
// middle of being replaced.
func (o TLS) reload(first tls.Certificate) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	var last atomic.Pointer[tls.Certificate]
	last.Store(&first)
	return func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if now, err := textfile.KeyPair(o.Cert, o.Key); err == nil {
			last.Store(&now)
		}
		if c := last.Load(); request.SupportsCertificate(c) == nil {
			return c, nil
		}
		return new(tls.Certificate), nil // send no certificate, as crypto/tls does if the server supports none of ours
	}
}

func isRegular(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
