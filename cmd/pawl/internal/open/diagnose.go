package open

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// DiagnoseConnection finds out why a store can't be reached. If the URL is wrong about TLS, the error
// wraps driver.ErrUnsupported. If the server rejects every client that connects, the error gives the
// reason. It returns nil if it finds nothing within limit.
//
// Client libraries don't report these causes: if only one side uses TLS, there is no response, or the
// connection is closed.
func DiagnoseConnection(ctx context.Context, u *storeurl.URL, limit time.Duration) error {
	if u.Dial != nil || len(u.Hosts) == 0 || StoreOf(u).Greeting == "" {
		return nil
	}
	config, err := u.TLS.Config()
	if err != nil {
		return nil // opening the store has already reported this error
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found := make(chan error, 2*len(u.Hosts))
	for _, h := range u.Hosts {
		go func() { found <- lookTLS(ctx, u, h, config.Clone()) }()
		go func() { found <- lookPlain(ctx, u, h) }()
	}
	for range cap(found) {
		if err := <-found; err != nil {
			return err
		}
	}
	return nil
}

// lookTLS tries a TLS handshake with h. It returns an error if the result contradicts the URL's
// scheme, or the certificate is not trusted.
func lookTLS(ctx context.Context, u *storeurl.URL, h storeurl.Host, config *tls.Config) error {
	config.ServerName = h.Name
	config.InsecureSkipVerify = config.InsecureSkipVerify || !u.Secure()
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", h.Addr())
	if err == nil {
		conn.Close()
	}
	var plain tls.RecordHeaderError
	var untrusted *tls.CertificateVerificationError
	switch {
	case err == nil && !u.Secure():
		return misfit(u, "%s uses TLS: write %s:// in place of %s://, and add ?ca=FILE if no public authority has signed its certificate", h)
	case !u.Secure():
	case errors.As(err, &untrusted) && errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w: the certificate of %s is signed by an unknown authority: add ?ca=FILE with that authority's certificate", driver.ErrUnsupported, h)
	case errors.As(err, &untrusted):
		return fmt.Errorf("%w: the certificate of %s can't be trusted: %w", driver.ErrUnsupported, h, untrusted.Err)
	case errors.As(err, &plain):
		return misfit(u, noTLS, h)
	}
	return nil
}

const noTLS = "%s does not use TLS: write %s:// in place of %s:// and omit ?ca=, or use the server's TLS port"

// misfit returns the error for a URL whose scheme asks for TLS although the server uses plaintext, or
// the reverse. The argument format needs three verbs: for the host, the correct scheme, and the scheme
// in the URL.
func misfit(u *storeurl.URL, format string, h storeurl.Host) error {
	return fmt.Errorf("%w: "+format, driver.ErrUnsupported, h, otherScheme(u), u.Scheme)
}

// otherScheme returns the TLS variant of u's scheme, or the plaintext variant if u uses TLS.
func otherScheme(u *storeurl.URL) string {
	if u.Secure() {
		return u.Kind().Name
	}
	return u.Kind().TLSName
}

// lookPlain sends h a plaintext greeting. It returns an error if the server is at its connection
// limit, or responds although the URL expects TLS.
func lookPlain(ctx context.Context, u *storeurl.URL, h storeurl.Host) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", h.Addr())
	if err != nil {
		return nil
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline) // fails only if the connection is closed, and then the read returns nothing
	question := StoreOf(u).Greeting
	_, _ = conn.Write([]byte(question)) // even if this fails, the server may already have sent an error message
	answer, _ := bufio.NewReader(conn).ReadString('\n')
	if strings.HasPrefix(answer, "\x15") || strings.Contains(answer, " 400 ") { // a TLS alert, or an HTTPS server's rejection of plain HTTP
		return nil
	}
	switch full := StoreOf(u).Full; {
	case full.Words != "" && strings.Contains(answer, full.Words):
		return fmt.Errorf("%w: %s has reached its client limit (%s): raise its %s", driver.ErrRefused, h, strings.TrimSpace(answer[1:]), full.Setting)
	case u.Secure() && answer != "":
		return misfit(u, noTLS, h)
	}
	return nil
}
