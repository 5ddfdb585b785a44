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

// removed is the placeholder for a value that --scrub-env must hide but can't simply delete. If
// PAWL_URL were deleted, a nested pawl would use a different store. If a NATS URL lost its whole
// login, the server might give the nested pawl the locks of a different account.
const removed = "removed-by-scrub-env"

// scrub returns environ without store passwords. A nested pawl that runs in the scrubbed environment
// either uses the same store as it would have without scrubbing, or fails. The second argument is the URL
// of this run's store.
func scrub(environ []string, used *storeurl.URL) []string {
	environ, postgres := slices.Clone(environ), used.Scheme == "postgres"
	for i, entry := range environ {
		if name, raw, _ := strings.Cut(entry, "="); variableName(name) == "PAWL_URL" && input.Trim(raw) != "" {
			url := scrubURL(input.Trim(input.Unquote(raw)), used)
			environ[i], postgres = "PAWL_URL="+url, postgres || strings.HasPrefix(url, "postgres:")
		}
	}
	secrets := open.Secrets()
	// Remove the PG variables only if the store is PostgreSQL. With any other store they are not pawl's,
	// and a command such as pg_dump may need them.
	if postgres {
		secrets = append(secrets, "PGPASSWORD", "PGSSLPASSWORD")
	}
	return slices.DeleteFunc(environ, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(secrets, variableName(name))
	})
}

// serverURL matches the URL of a pawl serve, which the Python and Node packages accept in PAWL_URL.
// Its two groups are the parts before and after the credentials.
const serverURL = `^(?i)(https?://)(?:[^/?#]*@)?((?:[\w.-]+|\[[\w:.%]+\])(?::\d+)?(?:/[\w./~%-]*)?)$`

// scrubURL returns raw without its secrets.
func scrubURL(raw string, used *storeurl.URL) string {
	if raw == open.Local {
		return raw
	}
	u, err := open.Parse(raw)
	if err != nil {
		if parts := regexp.MustCompile(serverURL).FindStringSubmatch(raw); parts != nil {
			return parts[1] + parts[2]
		}
		return removed // the URL can't be parsed, so any part of it may be a password
	}
	if user := publicUser(u, used); user != "" {
		return strings.Replace(u.String(), "://", "://"+percent.Encode(user, `%:/@?#&=,;()[]"'<>`)+"@", 1)
	}
	return u.String()
}

// publicUser returns the user name of u, unless that may be a secret. The name is worth keeping
// because it can select the store: the schema in PostgreSQL, and the account in NATS.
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
	case store == "nats": // in NATS, a user without a password is a token
		return removed
	case store == "redis": // redis-cli treats a user without a password as the password
		return ""
	}
	return login.User
}
