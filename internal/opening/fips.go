package opening

import (
	"context"
	"crypto/fips140"
	sqldriver "database/sql/driver"
	"fmt"
	"io"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// The SQL drivers panic under GODEBUG=fips140=only if a login takes MD5 or SHA-1. Those hashes
// protect the password, so we turn such logins off, and don't lift the rule for them.

// WithoutSHA1 returns dsn, which is from [MySQLDSN], without the login that fips140=only forbids.
func WithoutSHA1(u *storeurl.URL, dsn string) string {
	if fips140.Enforced() && (u.Password != "" || u.Refresh != nil) {
		return dsn + "&allowNativePasswords=false" // the last value counts
	}
	return dsn
}

// ExplainFIPS returns c, whose error is now final if fips140=only forbids the login.
func ExplainFIPS(c sqldriver.Connector) sqldriver.Connector {
	if fips140.Enforced() {
		return fipsConnector{c}
	}
	return c
}

type fipsConnector struct{ sqldriver.Connector }

// Connect implements driver.Connector.
func (c fipsConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err == nil {
		return conn, nil
	}
	var what string
	switch says := func(text string) bool { return strings.Contains(err.Error(), text) }; {
	case says("server requested md5"):
		what = "md5 authentication: set the password again with password_encryption = 'scram-sha-256'"
	case says("native password authentication"):
		what = "mysql_native_password, which uses SHA-1: use caching_sha2_password with TLS, or a client certificate and no password, or fips140=on"
	case says("failed to encrypt password") && says("FIPS"):
		what = "the password encryption that MySQL uses without TLS: use ssl-mode=required"
	default:
		return nil, err
	}
	return nil, fmt.Errorf("%w: fips140=only forbids %s", driver.ErrUnsupported, what)
}

// Close is for sql.DB.Close.
func (c fipsConnector) Close() error {
	if closer, ok := c.Connector.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}
