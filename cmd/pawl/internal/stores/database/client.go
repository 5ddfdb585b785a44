package database

import (
	"cmp"
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/storeurl"
)

// clientCommand returns the command line of the database's own client for u. It has no
// password: the client asks for that.
func clientCommand(d sqlstore.Dialect, u *storeurl.URL) string {
	switch d {
	case sqlstore.PostgreSQL:
		return psqlCommand(u)
	case sqlstore.MySQL:
		return mysqlCommand(u)
	}
	return plain.Command("sqlite3", u.Path)
}

func psqlCommand(u *storeurl.URL) string {
	var hosts, ports []string
	for _, h := range u.Hosts {
		hosts, ports = append(hosts, h.Name), append(ports, strconv.Itoa(h.Port))
	}
	options, writer := u.Get("options"), ""
	if path := u.Get("search_path"); path != "" { // it decides in which schema the tables are made
		options = strings.TrimSpace(options + " -csearch_path=" + strings.NewReplacer(`\`, `\\`, " ", `\ `).Replace(path))
	}
	if len(hosts) > 1 {
		writer = "read-write"
	}
	mode := u.Get("sslmode")
	if u.TLS.CA != "" {
		mode = "verify-full"
	}
	text := ""
	for _, v := range [][2]string{
		{"PGOPTIONS", options}, {"PGTARGETSESSIONATTRS", writer}, {"PGSSLMODE", mode}, {"PGSSLROOTCERT", cmp.Or(u.TLS.CA, u.Get("sslrootcert"))},
		{"PGSSLCERT", cmp.Or(u.TLS.Cert, u.Get("sslcert"))}, {"PGSSLKEY", cmp.Or(u.TLS.Key, u.Get("sslkey"))},
	} {
		if v[1] != "" {
			text += v[0] + "=" + plain.Shell(v[1]) + " "
		}
	}
	words := []string{"psql", "-h", cmp.Or(u.Get("host"), strings.Join(hosts, ",")), "-p", cmp.Or(u.Get("port"), strings.Join(ports, ","))}
	if u.User != "" {
		words = append(words, "-U", u.User)
	}
	return text + plain.Command(append(words, "-d", u.Path)...)
}

func mysqlCommand(u *storeurl.URL) string {
	words := []string{"mysql", "--protocol=tcp", "-h", u.Hosts[0].Name, "-P", strconv.Itoa(u.Hosts[0].Port)}
	if socket := u.Get("socket"); socket != "" {
		words = []string{"mysql", "-S", socket}
	}
	for _, flag := range [][2]string{{"--user=", u.User}, {"--ssl-ca=", u.TLS.CA}, {"--ssl-cert=", u.TLS.Cert}, {"--ssl-key=", u.TLS.Key}} {
		if flag[1] != "" {
			words = append(words, flag[0]+flag[1])
		}
	}
	if u.Password != "" {
		words = append(words, "-p")
	}
	return plain.Command(append(words, "-D", u.Path)...)
}

// grantee returns the user of db as GRANT takes it.
func grantee(ctx context.Context, db *sql.DB, d sqlstore.Dialect) string {
	query := "SELECT quote_ident(current_user)"
	if d == sqlstore.MySQL {
		query = "SELECT CONCAT(QUOTE(REGEXP_REPLACE(CURRENT_USER(), '@[^@]*$', '')), '@', QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', -1)))"
	}
	user := "USER"
	_ = db.QueryRowContext(ctx, query).Scan(&user) // or the reader fills it in
	return user
}
