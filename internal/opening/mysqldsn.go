package opening

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"fmt"
	"net/url"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/mysqlhosts"
	"github.com/pawlock/pawl/internal/onestore"
	"github.com/pawlock/pawl/storeurl"
)

// MySQLDSN returns u as github.com/go-sql-driver/mysql reads it, with the password.
// It hands the settings for TLS to registerTLS, and fails if a certificate can't be read.
// The opener in sqlstore shares it with the program, which adds what a DSN can't say.
// If at is set, the driver connects to that address, and TLS checks the host of u.
func MySQLDSN(u *storeurl.URL, at string, registerTLS func(string, *tls.Config) error) (string, error) {
	q := url.Values{"interpolateParams": {"true"}, "timeout": {cmp.Or(u.Get("timeout"), DialTimeout.String())}}
	mode := u.Get("ssl-mode")
	switch {
	case u.TLS.CA != "" && mode == "":
		mode = "verify_identity"
	case u.TLS.CA != "" && mode != "verify_identity":
		mode = "verify_ca"
	case mode == "" || mode == "preferred":
		q.Set("allowFallbackToPlaintext", "true")
	}
	if mode != "disabled" {
		c, err := u.TLS.Config()
		if err != nil {
			return "", err
		}
		c.ServerName, c.InsecureSkipVerify = u.Hosts[0].Name, mode != "verify_identity"
		if mode == "verify_ca" {
			c.VerifyConnection = signedBy(c.RootCAs)
		}
		q.Set("tls", "pawl "+u.String())
		if err := registerTLS(q.Get("tls"), c); err != nil {
			return "", err
		}
	}
	for _, name := range []string{"allowCleartextPasswords", "allowNativePasswords"} {
		if u.Get(name) != "" {
			q.Set(name, u.Get(name))
		}
	}
	network, address := "tcp", cmp.Or(at, u.Hosts[0].Addr())
	if u.Get("socket") != "" {
		network, address = "unix", u.Get("socket")
	}
	return fmt.Sprintf("%s:%s@%s(%s)/%s?%s", u.User, u.Password, network, address, url.PathEscape(u.Path), q.Encode()), nil
}

// A MySQLDial returns the database of u. It takes the at of [MySQLDSN].
type MySQLDial func(u *storeurl.URL, at string) (*sql.DB, error)

// OpenMySQL returns the Open of an opener for MySQL.
func OpenMySQL(dial MySQLDial, backend func(*sql.DB) driver.Backend) func(*storeurl.URL) (driver.Backend, error) {
	return func(u *storeurl.URL) (driver.Backend, error) {
		db, err := dial(u, "")
		if err != nil {
			return nil, err
		}
		return mysqlhosts.Checked(Own(backend(db), db), MySQLHosts(u, dial)), nil
	}
}

// MySQLHosts returns the check that the addresses of the host of u lead to one store.
func MySQLHosts(u *storeurl.URL, dial MySQLDial) *onestore.Check {
	if u.Get("socket") != "" {
		return nil
	}
	return mysqlhosts.New(u.Hosts[0].Addr(), onestore.LookupFor(u.Dial), func(at string) (*sql.DB, error) { return dial(u, at) })
}

// signedBy checks who has signed the certificate of a server, and not its name.
func signedBy(roots *x509.CertPool) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
		for _, c := range s.PeerCertificates[1:] {
			o.Intermediates.AddCert(c)
		}
		if _, err := s.PeerCertificates[0].Verify(o); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
}
