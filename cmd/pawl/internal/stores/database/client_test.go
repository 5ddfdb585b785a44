package database

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/storeurl"
)

func parseURL(t *testing.T, text string) *storeurl.URL {
	t.Helper()
	u, err := storeurl.Parse(text, PostgreSQL().Opener, MySQL().Opener)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func TestThePsqlCommandKeepsTheTLSSettings(t *testing.T) {
	const jdbc = "jdbc:postgresql://h/d?ssl=true"
	for _, c := range []struct {
		name, url  string
		caVariable string
		caInHome   bool
		want       string
	}{
		{name: "no settings", url: "postgres://h/d"},
		{name: "ca", url: "postgres://h/d?ca=/ca&sslmode=require", want: "PGSSLMODE=verify-full PGSSLROOTCERT=/ca "},
		{name: "sslmode beats ssl", url: jdbc + "&sslmode=verify-ca", want: "PGSSLMODE=verify-ca "},
		{name: "libpq's ssl", url: "postgres://h/d?ssl=true", want: "PGSSLMODE=require "},
		{name: "ssl is off", url: "postgres://h/d?ssl=false", want: "PGSSLMODE=disable "},
		{name: "JDBC without a CA file", url: jdbc, want: "PGSSLMODE=require "},
		{name: "JDBC with a CA file", url: jdbc + "&sslrootcert=/ca", want: "PGSSLMODE=verify-full PGSSLROOTCERT=/ca "},
		{name: "JDBC with a CA file in the environment", url: jdbc, caVariable: "/ca", want: "PGSSLMODE=verify-full "},
		{name: "JDBC with a CA file in the home directory", url: jdbc, caInHome: true, want: "PGSSLMODE=verify-full "},
		{name: "the system's authorities", url: jdbc + "&sslrootcert=system", want: "PGSSLROOTCERT=system "},
		{name: "direct negotiation", url: "postgres://h/d?sslnegotiation=direct", want: "PGSSLMODE=require PGSSLNEGOTIATION=direct "},
		{name: "the handshake", url: "postgres://h/d?sslcertmode=disable&sslsni=0", want: "PGSSLCERTMODE=disable PGSSLSNI=0 "},
		{name: "the login", url: "postgres://h/d?channel_binding=require&require_auth=scram-sha-256", want: "PGCHANNELBINDING=require PGREQUIREAUTH=scram-sha-256 "},
	} {
		t.Run(c.name, func(t *testing.T) {
			home := t.TempDir()
			t.Setenv("HOME", home)
			t.Setenv("USERPROFILE", home)
			t.Setenv("PGSSLMODE", "")
			t.Setenv("PGSSLROOTCERT", c.caVariable)
			if c.caInHome {
				if err := os.MkdirAll(filepath.Join(home, ".postgresql"), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(filepath.Join(home, ".postgresql", "root.crt"), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}

			if got, _, _ := strings.Cut(psqlCommand(parseURL(t, c.url)), "psql "); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestTheMySQLCommandKeepsTheTLSMode(t *testing.T) {
	for _, c := range []struct{ name, query, want string }{
		{"the default", "", ""},
		{"required", "ssl-mode=required", "--loose-ssl --loose-ssl-mode=REQUIRED"},
		{"ca", "ca=/ca", "--loose-ssl-verify-server-cert --loose-ssl-mode=VERIFY_IDENTITY"},
		{"verify_ca with ca", "ssl-mode=verify_ca&ca=/ca", ""},
		{"verify_ca", "ssl-mode=verify_ca", "--loose-ssl-verify-server-cert --loose-ssl-mode=REQUIRED"},
		{"verify_identity", "ssl-mode=verify_identity", "--loose-ssl-verify-server-cert --loose-ssl-mode=REQUIRED"},
		{"a Unix socket", "ssl-mode=verify_ca&socket=/s", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := strings.Join(mysqlModeFlags(parseURL(t, "mysql://h/d?"+c.query)), " "); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
