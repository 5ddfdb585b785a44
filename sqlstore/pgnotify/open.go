package pgnotify

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/pemfile"
	"github.com/pawlock/pawl/storeurl"
)

// Opener returns the opener of postgres://. The tables must exist: see sqlstore.Migrate.
func Opener() storeurl.Opener {
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{
			{Name: "postgres", Port: 5432, Several: true, Form: "postgres://h1[:5432],h2/database",
				Help: "a PostgreSQL database, on the host that takes writes; pawl sql prints the tables to create; with TLS if the server has it"},
		},
		Aliases: map[string]string{"postgresql": "postgres", "pgsql": "postgres", "postgis": "postgres"},
		Parameters: slices.Concat(opening.Certificates(), opening.Login(),
			[]storeurl.Parameter{{Form: "sslmode=require, …",
				Help: "PostgreSQL: what else psql and pgx take in a URL, and settings of the server"}},
			opening.Names("currentSchema", opening.As("search_path")),
			opening.Names("gssencmode", opening.Choice(opening.Ignore, map[string]string{"disable": "", "prefer": ""})),
			opening.Names("schema", readSchema),
			opening.Names("ApplicationName", opening.As("application_name")),
			opening.Names("connectTimeout", opening.As("connect_timeout")),
			opening.Names("ssl", opening.Choice(opening.As("ssl"), map[string]string{"true": "verify-full", "false": "disable",
				"disable": "disable", "prefer": "prefer", "require": "require", "verify-ca": "verify-ca", "verify-full": "verify-full"})),
			opening.Names("keepalives keepalives_idle keepalives_interval keepalives_count tcpKeepAlive fallback_application_name "+
				"pgbouncer connection_limit socket_timeout socketTimeout statement_cache_size prepareThreshold reWriteBatchedInserts "+
				"pool encoding charset serverVersion supa", opening.Ignore)),
		PasswordVariables: []string{"PAWL_PASSWORD"},
		Rewrite:           opening.WithoutDriver,
		Other:             readSetting,
		Clean:             cleanURL,
		Connect:           opening.Connect(dialURL),
		Open: func(u *storeurl.URL) (driver.Backend, error) {
			db, err := dialURL(u)
			if err != nil {
				return nil, err
			}
			return opening.Own(New(db), db), nil
		},
	}
}

// readSchema reads Prisma's parameter, which is one name and keeps its case.
func readSchema(u *storeurl.URL, value string) error {
	if strings.Trim(value, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		value = pgx.Identifier{value}.Sanitize()
	}
	return opening.As("search_path")(u, value)
}

// readSetting keeps a parameter for pgx, which hands those that it does not know to the server.
func readSetting(u *storeurl.URL, name, value string) error {
	if lower := strings.ToLower(name); strings.HasSuffix(lower, "password") || lower == "pwd" {
		return errors.New("would show in messages: use PAWL_PASSWORD, or PGSSLPASSWORD for a key")
	}
	return opening.As(name)(u, value)
}

func cleanURL(u *storeurl.URL) error {
	strict := func(mode string) bool { return mode == "require" || strings.HasPrefix(mode, "verify") }
	if ssl, mode := u.Get("ssl"), u.Get("sslmode"); ssl != "" && mode != "" && strict(ssl) != strict(mode) {
		return errors.New("its parameters ssl and sslmode contradict each other: leave ssl out")
	}
	return opening.Database(u)
}

// dialURL returns the database of u. The caller closes it.
//
// It leaves what the URL does not say to pgx: it reads PGUSER, PGSSLMODE and their
// like, as psql does. Of several servers it wants the one that takes writes.
func dialURL(u *storeurl.URL) (*sql.DB, error) {
	var names, ports []string
	for _, h := range u.Hosts {
		names, ports = append(names, h.Name), append(ports, strconv.Itoa(h.Port))
	}
	dsn := url.URL{Scheme: "postgres", Path: "/" + u.Path}
	q := url.Values{"host": {strings.Join(names, ",")}, "port": {strings.Join(ports, ",")}}
	if len(u.Hosts) > 1 {
		q.Set("target_session_attrs", "read-write")
	}
	for _, s := range u.Query {
		if !strings.HasPrefix(s[0], "pool_") { // these are for pgxpool, and a server would refuse them
			q.Set(s[0], s[1])
		}
	}
	if u.TLS.CA != "" {
		q.Set("sslmode", "verify-full")
		q.Set("sslrootcert", u.TLS.CA)
	}
	if u.TLS.Cert != "" {
		q.Set("sslcert", u.TLS.Cert)
		q.Set("sslkey", u.TLS.Key)
	}
	for _, name := range []string{"sslrootcert", "sslcert", "sslkey", "passfile", "servicefile"} {
		if info, err := os.Stat(q.Get(name)); err == nil && info.Size() > pemfile.Limit {
			return nil, fmt.Errorf("%q is larger than the limit of %d MiB: name another file", q.Get(name), pemfile.Limit>>20)
		}
	}
	if q.Has("ssl") && !q.Has("sslmode") {
		q.Set("sslmode", q.Get("ssl"))
	}
	q.Del("ssl")
	if strings.HasPrefix(q.Get("options"), "-c+") { // encoded as a form, with a plus for each blank
		q.Set("options", strings.ReplaceAll(q.Get("options"), "+", " "))
	}
	dsn.RawQuery = strings.ReplaceAll(q.Encode(), "+", "%20") // pgx takes a plus for a plus
	c, err := pgx.ParseConfig(dsn.String())
	if err != nil {
		return nil, err
	}
	if !q.Has("connect_timeout") {
		c.ConnectTimeout = opening.DialTimeout
	}
	// A statement that is prepared stays with its connection, and a pooler such as PgBouncer
	// may give the next request another one.
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	if u.User != "" {
		c.User = u.User
	}
	if u.HasPassword {
		c.Password = u.Password
	}
	if dial := u.Dial; dial != nil {
		c.DialFunc = dial
	}
	return stdlib.OpenDB(*c, stdlib.OptionBeforeConnect(func(_ context.Context, c *pgx.ConnConfig) (err error) {
		if u.Refresh != nil {
			c.Password, err = u.Refresh()
		}
		return err
	})), nil
}
