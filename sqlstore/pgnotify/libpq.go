package pgnotify

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawlock/pawl/internal/textfile"
	"github.com/pawlock/pawl/storeurl"
)

// psql obeys some settings that pgx ignores. Without them the password could go to another server, or
// without the protection that the user has asked for, so this file obeys or rejects each of them.

// refuseUnsupported returns an error if the environment asks for something that pawl can't do.
func refuseUnsupported(u *storeurl.URL) error {
	if os.Getenv("PGGSSENCMODE") == "require" {
		return errors.New("PGGSSENCMODE is require, but pawl has no GSSAPI encryption: unset it for pawl, and add sslmode=verify-full to the URL")
	}
	if !u.DefaultHost || u.Get("host") != "" {
		return nil
	}

	var source string
	switch host := cmp.Or(os.Getenv("PGHOSTADDR"), os.Getenv("PGHOST")); {
	case u.Get("service") != "", os.Getenv("PGSERVICE") != "":
		source = "a service"
	case host != "" && host != "localhost":
		source = "PGHOST or PGHOSTADDR"
	default:
		return nil
	}
	return fmt.Errorf("the URL has no host, and pawl takes none from %s: write it in the URL, or ?host=/dir for a socket. To keep today's locks, write localhost", source)
}

// asksForTLS reports whether a client certificate or PGREQUIRESSL calls for TLS, and no sslmode overrides
// that. The argument q has the parameters for pgx.
func asksForTLS(u *storeurl.URL, q url.Values) bool {
	if q.Has("sslmode") {
		return false
	}
	requiredByVariable := strings.HasPrefix(os.Getenv("PGREQUIRESSL"), "1") && os.Getenv("PGSSLMODE") == ""
	return u.TLS.Cert != "" || requiredByVariable
}

// routes returns each way in which c may connect.
func routes(c *pgx.ConnConfig) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

// allowsPlainText reports whether c may connect over the network without TLS.
func allowsPlainText(c *pgx.ConnConfig) bool {
	return slices.ContainsFunc(routes(c), func(r *pgconn.FallbackConfig) bool {
		network, _ := pgconn.NetworkAddress(r.Host, r.Port)
		return network != "unix" && r.TLSConfig == nil
	})
}

// checkRevocation makes each connection of c that verifies its server also reject the certificates in the
// user's revocation list.
func checkRevocation(c *pgx.ConnConfig) error {
	home, _ := os.UserHomeDir()
	path := cmp.Or(os.Getenv("PGSSLCRL"), filepath.Join(home, ".postgresql", "root.crl"))
	for _, r := range routes(c) {
		config := r.TLSConfig
		if config == nil || !verifies(config) {
			continue
		}
		if os.Getenv("PGSSLCRLDIR") != "" {
			return errors.New("pawl does not read PGSSLCRLDIR: unset it for pawl, and name one file with all lists in PGSSLCRL")
		}
		verify := config.VerifyConnection
		config.VerifyConnection = func(s tls.ConnectionState) error {
			if err := refuseRevoked(path, s.PeerCertificates); err != nil || verify == nil {
				return err
			}
			return verify(s)
		}
	}
	return nil
}

func verifies(config *tls.Config) bool {
	return !config.InsecureSkipVerify || config.VerifyPeerCertificate != nil || config.VerifyConnection != nil
}

// refuseRevoked returns an error if a list in the file at path has a certificate of chain. It reads the
// file for each connection, because lists change. As in psql, a missing file is no error.
func refuseRevoked(path string, chain []*x509.Certificate) error {
	text, err := textfile.Read(path, textfile.MaxPEM)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	block, rest := pem.Decode([]byte(text))
	if block == nil {
		return fmt.Errorf("%s has no revocation list in PEM format", path)
	}
	for ; block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "X509 CRL" {
			continue
		}
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return revokes(list, c) }) {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: fmt.Errorf("%s lists it as revoked", path)}
		}
	}
	return nil
}

func revokes(list *x509.RevocationList, c *x509.Certificate) bool {
	sameSerial := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(c.SerialNumber) == 0 }
	return bytes.Equal(list.RawIssuer, c.RawIssuer) && slices.ContainsFunc(list.RevokedCertificateEntries, sameSerial)
}
