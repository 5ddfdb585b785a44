package pgnotify

import (
	"cmp"
	"context"
	"crypto/fips140"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// reloadCredentials gives each new connection the current password and CA file. pgx reads
// .pgpass and the service file only when it parses a DSN.
func reloadCredentials(u *storeurl.URL, dsn string) stdlib.OptionOpenDB {
	ca := opening.NewCAFile(u)
	return stdlib.OptionBeforeConnect(func(_ context.Context, c *pgx.ConnConfig) (err error) {
		if ca != nil {
			c.Config = *c.Config.Copy() // make a deep copy, because all connections share the fallback configurations
			c.TLSConfig = ca.Apply(c.TLSConfig)
			for _, f := range c.Fallbacks {
				f.TLSConfig = ca.Apply(f.TLSConfig)
			}
		}
		if u.Refresh != nil {
			c.Password, err = u.Refresh()
		} else if !u.HasPassword && c.Password != "" {
			if now, err := pgconn.ParseConfig(dsn); err == nil {
				c.Password = cmp.Or(now.Password, c.Password)
			}
		}
		return err
	})
}

// withoutMD5 removes md5 from a value of require_auth under GODEBUG=fips140=only, where pgx would
// panic on using it.
func withoutMD5(required string) (string, error) {
	if !fips140.Enforced() {
		return required, nil
	}
	methods := slices.DeleteFunc(strings.Fields(strings.ReplaceAll(required, ",", " ")), func(m string) bool { return m == "md5" || m == "!md5" })
	if required == "" || strings.Contains(required, "!") {
		methods = append(methods, "!md5")
	}
	if len(methods) == 0 {
		return "", errors.New("fips140=only forbids md5 authentication: write require_auth=scram-sha-256")
	}
	return strings.Join(methods, ","), nil
}
