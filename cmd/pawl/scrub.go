package main

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/storeurl"
)

// removed stands where --scrub-env must not leave a gap. Without PAWL_URL a nested pawl would
// use another store. Without any login, NATS may give it the locks of another account.
const removed = "removed-by-scrub-env"

// scrub returns environ without the passwords of stores. With the result a nested pawl uses the
// store that it would use with environ, or fails. used is the store of this run.
func scrub(environ []string, used *storeurl.URL) []string {
	environ, postgres := slices.Clone(environ), used.Scheme == "postgres"
	for i, entry := range environ {
		if name, raw, _ := strings.Cut(entry, "="); variableName(name) == "PAWL_URL" && input.Trim(raw) != "" {
			url := scrubURL(input.Trim(input.Unquote(raw)), used)
			environ[i], postgres = "PAWL_URL="+url, postgres || strings.HasPrefix(url, "postgres:")
		}
	}
	secrets := open.Secrets()
	if postgres { // with another store they are not ours, and the command may be pg_dump
		secrets = append(secrets, "PGPASSWORD", "PGSSLPASSWORD")
	}
	return slices.DeleteFunc(environ, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(secrets, variableName(name))
	})
}

// serverURL matches the URL of a pawl serve, which the packages for Python and Node take from
// PAWL_URL. Its groups are the parts around the login.
const serverURL = `^(?i)(https?://)(?:[^/?#]*@)?((?:[\w.-]+|\[[\w:.%]+\])(?::\d+)?(?:/[\w./~%-]*)?)$`

// scrubURL returns raw without its secrets.
func scrubURL(raw string, used *storeurl.URL) string {
	u, err := open.Parse(raw)
	if err != nil {
		if parts := regexp.MustCompile(serverURL).FindStringSubmatch(raw); parts != nil {
			return parts[1] + parts[2]
		}
		return removed // nobody knows where its password is
	}
	if user := publicUser(u, used); user != "" {
		return strings.Replace(u.String(), "://", "://"+percent.Encode(user, `%:/@?#&=,;()[]"'<>`)+"@", 1)
	}
	return u.String()
}

// publicUser returns the user of u, unless that may be a secret. A user can choose the store: the
// schema in PostgreSQL, and the account in NATS.
func publicUser(u, used *storeurl.URL) string {
	if len(u.Servers()) == 0 {
		return ""
	}
	login := u.Servers()[0]
	hasPassword := login.Password != ""
	if !hasPassword && u.String() == used.String() {
		hasPassword = slices.ContainsFunc(used.Servers(), func(s *storeurl.URL) bool { return s.User == login.User && s.Password != "" })
	}
	switch store := open.StoreOf(u).Schemes[0].Name; {
	case hasPassword || login.User == "":
	case store == "nats": // a word alone before the @ is a token
		return removed
	case store == "redis": // and to redis-cli it is a password
		return ""
	}
	return login.User
}
