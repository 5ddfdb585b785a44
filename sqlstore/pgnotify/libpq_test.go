package pgnotify

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/storeurl"
)

// An impostor is a server that records whether a client has begun to log in.
type impostor struct {
	port     string
	loggedIn atomic.Bool
}

// startImpostor starts a server that offers TLS with the certificate, unless that is nil.
func startImpostor(t *testing.T, certificate *tls.Certificate) *impostor {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	s := new(impostor)
	_, s.port, _ = net.SplitHostPort(l.Addr().String())
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go s.serve(conn, certificate)
		}
	}()
	return s
}

func (s *impostor) serve(conn net.Conn, certificate *tls.Certificate) {
	const sslRequest = 80877103
	defer conn.Close()
	start := make([]byte, 8)
	if _, err := io.ReadFull(conn, start); err != nil {
		return
	}
	if bytes.Equal(start[4:], binary.BigEndian.AppendUint32(nil, sslRequest)) {
		if certificate == nil {
			conn.Write([]byte("N"))
			return
		}
		conn.Write([]byte("S"))
		if _, err := io.ReadFull(tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{*certificate}}), start); err != nil {
			return
		}
	}
	s.loggedIn.Store(true)
}

// selfSigned writes the files cert, key and crl into dir. The list revokes the certificate.
func selfSigned(t *testing.T, dir string) *tls.Certificate {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(name, kind string, der []byte, err error) {
		must(err)
		must(os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(7), Subject: pkix.Name{CommonName: "db"}, NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true, SubjectKeyId: []byte{1}, KeyUsage: x509.KeyUsageCRLSign | x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	write("cert", "CERTIFICATE", der, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	write("key", "PRIVATE KEY", private, err)
	revoked := []x509.RevocationListEntry{{SerialNumber: template.SerialNumber, RevocationTime: time.Now()}}
	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: revoked}, template, key)
	write("crl", "X509 CRL", list, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func TestNoLoginIsSentWithoutTheProtectionThatWasAskedFor(t *testing.T) {
	dir := t.TempDir()
	certificate := selfSigned(t, dir)
	const plain, java = "postgres://u@127.0.0.1:PORT/db", "postgresql://127.0.0.1:PORT/db?user=u"
	for _, test := range []struct {
		name, url, variable string
		offersTLS, logsIn   bool
	}{
		{"nothing asked for", plain, "", false, true},
		{"PGREQUIRESSL", plain, "PGREQUIRESSL=1", false, false},
		{"PGREQUIRESSL with TLS", plain, "PGREQUIRESSL=1", true, true},
		{"PGREQUIRESSL overridden", plain + "?sslmode=disable", "PGREQUIRESSL=1", false, true},
		{"PGGSSENCMODE", plain, "PGGSSENCMODE=require", false, false},
		{"a client certificate", plain + "?cert=DIR/cert&key=DIR/key", "", false, false},
		{"a client certificate keeps a stricter mode", plain + "?cert=DIR/cert&key=DIR/key", "PGSSLMODE=verify-full", true, false},
		{"libpq's ssl=true", java + "&ssl=true", "", true, true},
		{"JDBC in capitals", "jdbc:" + java + "&ssl=TRUE", "", true, false},
		{"R2DBC", "r2dbc:" + java + "&ssl=true", "", true, false},
		{"no host", "postgres://u@:PORT/db", "", false, true},
		{"no host, and PGHOST", "postgres://u@:PORT/db", "PGHOST=DIR", false, false},
		{"a host, and PGHOST", plain, "PGHOST=DIR", false, true},
		{"no revocation list", plain + "?ca=DIR/cert", "PGSSLCRL=DIR/missing", true, true},
		{"revoked", plain + "?ca=DIR/cert", "PGSSLCRL=DIR/crl", true, false},
		{"revoked, with verify-ca", plain + "?sslmode=verify-ca&sslrootcert=DIR/cert", "PGSSLCRL=DIR/crl", true, false},
		{"a directory of lists", plain + "?ca=DIR/cert", "PGSSLCRLDIR=DIR", true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			var offered *tls.Certificate
			if test.offersTLS {
				offered = certificate
			}
			server := startImpostor(t, offered)
			expand := strings.NewReplacer("PORT", server.port, "DIR", dir).Replace
			if name, value, ok := strings.Cut(test.variable, "="); ok {
				t.Setenv(name, expand(value))
			}
			t.Setenv("PGCONNECT_TIMEOUT", "60")
			u, err := storeurl.Parse(expand(test.url), Opener())
			if err != nil {
				t.Fatal(err)
			}
			db, err := dialURL(u)
			if err == nil {
				defer db.Close()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err = db.PingContext(ctx)
			}
			if got := server.loggedIn.Load(); got != test.logsIn {
				t.Errorf("got a login: %t, want %t. The error is %v", got, test.logsIn, err)
			}
		})
	}
}
