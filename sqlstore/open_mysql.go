package sqlstore

import (
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/storeurl"
)

// MySQLOpener returns the opener of mysql://. Pass RegisterTLSConfig of
// github.com/go-sql-driver/mysql. The tables must exist: see [Migrate].
// It refuses a URL with Dial or Refresh: for those, pass a *sql.DB of your own to [New].
func MySQLOpener(registerTLS func(string, *tls.Config) error) storeurl.Opener {
	dial := func(u *storeurl.URL) (*sql.DB, error) {
		if u.Dial != nil || u.Refresh != nil {
			return nil, fmt.Errorf("%w: Dial and Refresh need a connector: pass a *sql.DB to sqlstore.New", driver.ErrUnsupported)
		}
		dsn, err := opening.MySQLDSN(u, registerTLS)
		if err != nil {
			return nil, err
		}
		return sql.Open("mysql", dsn)
	}
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{
			{Name: "mysql", Port: 3306, Form: "mysql://host[:3306]/database",
				Help: "a MySQL or MariaDB database, likewise"},
		},
		Aliases:           map[string]string{"mariadb": "mysql", "mysql2": "mysql"},
		Parameters:        mysqlParameters(),
		PasswordVariables: []string{"PAWL_PASSWORD"},
		Rewrite:           mysqlURL,
		Clean: func(u *storeurl.URL) error {
			if u.Get("ssl-mode") == "disabled" && u.TLS != (storeurl.TLS{}) {
				return errors.New("it turns TLS off and names certificates: leave one out")
			}
			return opening.Database(u)
		},
		Connect: opening.Connect(dial),
		Open: func(u *storeurl.URL) (driver.Backend, error) {
			db, err := dial(u)
			if err != nil {
				return nil, err
			}
			return opening.Own(New(db, MySQL), db), nil
		},
	}
}

func mysqlParameters() []storeurl.Parameter {
	set := opening.As("ssl-mode")
	mode := opening.Choice(set, map[string]string{
		"disabled": "disabled", "disable": "disabled", "false": "disabled", "preferred": "preferred",
		"required": "required", "require": "required", "skip-verify": "required", "verify_ca": "verify_ca", "verify-ca": "verify_ca",
		"verify_identity": "verify_identity", "verify-full": "verify_identity", "true": "verify_identity",
		"strict": "verify_identity", `{"rejectunauthorized":true}`: "verify_identity",
	})
	return slices.Concat(opening.Certificates(), opening.Login(),
		[]storeurl.Parameter{
			{Name: "ssl-mode", Read: mode, Form: "ssl-mode=required", Help: "MySQL: disabled, preferred (default), required, verify_ca or verify_identity (default with ca)"},
			opening.Span("timeout", "2s", "MySQL: the time for one attempt to connect"),
		},
		opening.Names("ssl_mode sslMode sslmode sslaccept ssl tls", mode),
		opening.Names("useSSL", opening.Choice(set, map[string]string{"true": "required", "false": "disabled"})),
		opening.Names("requireSSL", opening.Choice(set, map[string]string{"true": "required"})),
		opening.Names("ssl-ca ssl_ca sslca", opening.CA), opening.Names("ssl-cert ssl_cert", opening.Cert), opening.Names("ssl-key ssl_key", opening.Key),
		// All clients of a lock must send a key as the same bytes, so the character set is ours.
		opening.Names("charset collation encoding characterEncoding useUnicode parseTime loc serverTimezone serverVersion "+
			"reconnect autoReconnect allowPublicKeyRetrieval multiStatements interpolateParams readTimeout writeTimeout "+
			"connectTimeout connect_timeout connection_limit pool pool_timeout", opening.Ignore))
}

var goDSN = regexp.MustCompile(`^(?:(.*)@)?tcp\(([^()@/]*)\)(/[^@]*)$`)

// mysqlURL rewrites user:password@tcp(host)/database, whose password has no escapes.
// After mysql:// it has them.
func mysqlURL(text string) string {
	dsn, escaped := strings.CutPrefix(text, "mysql://")
	m := goDSN.FindStringSubmatch(dsn)
	if m == nil || strings.Contains(m[1], "://") {
		return opening.WithoutDriver(text)
	}
	if !escaped {
		m[1] = percent.Encode(m[1], "%/?")
	}
	return "mysql://" + m[1] + "@" + m[2] + m[3]
}
