// Package storeurl opens a store from its URL, as the pawl CLI does:
//
//	backend, err := storeurl.Open(os.Getenv("PAWL_URL"), goredis.Opener(), etcd.Opener())
//
// Each store's package provides an [Opener]. Your program links only the stores whose openers it uses.
// To set [URL].Refresh, call [Parse] and [URL.Open]. The rest of this package is for the openers, and may
// change.
//
// The package has its own parser, because net/url quotes the password in its errors, and
// truncates a password at an unescaped #. Here the user and password end at the last @ before the
// path, and a % that does not start an escape sequence is taken literally. An error never shows a
// part of the URL that could belong to a password.
package storeurl

import (
	"fmt"
	"os"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// Open parses url and returns its backend. If url has no password, Open reads one from the
// environment variables in the opener's PasswordVariables, and strips trailing newlines. If your
// password really ends in a newline, call [Parse], [URL.AddPasswords] and [URL.Open] yourself.
//
// If url is malformed, the error wraps [driver.ErrInvalid].
func Open(url string, openers ...Opener) (driver.Backend, error) {
	u, err := Parse(url, openers...)
	if err != nil {
		return nil, fmt.Errorf("%w: not a valid store URL: %w", driver.ErrInvalid, err)
	}
	u.AddPasswords(func(variable string) (string, bool) {
		password, ok := os.LookupEnv(variable)
		return strings.TrimRight(password, "\r\n"), ok
	})
	b, err := u.Open()
	if err != nil {
		return nil, fmt.Errorf("cannot use %s: %w", u, err)
	}
	return b, nil
}

// An Opener parses and opens the URLs of one kind of store. Schemes and Open are required, and
// the other fields are optional. Errors from its functions must not quote a URL that is still
// being parsed, because it may contain a password.
type Opener struct {
	Schemes    []Scheme
	Aliases    map[string]string // maps alternative scheme names to names in Schemes
	Parameters []Parameter

	PasswordVariables []string // environment variables for the password; the first that is set is used
	PasswordNeedsUser bool     // use PasswordVariables only if the URL has a user name

	// Rewrite converts a connection string in another client's format, such as a DSN, to a URL. It
	// returns any other text unchanged.
	Rewrite func(text string) string
	// Other handles a query parameter that is not in Parameters. If Other is nil, unknown parameters
	// are rejected.
	Other func(u *URL, name, value string) error
	// Clean validates and normalizes a parsed URL.
	Clean func(u *URL) error
	// Join combines the URLs of independent servers into one quorum URL. If it is nil, the store
	// accepts only a single URL.
	Join func(nodes []*URL) (*URL, error)
	// Promises returns the guarantees that can be derived from the URL alone. The backend's Traits
	// method reports the others.
	Promises func(u *URL) Promises
	// Open returns a backend for u. Closing that backend also closes its connections.
	Open func(u *URL) (driver.Backend, error)
	// Connect returns a client from the store's own library, such as a *sql.DB to pass to
	// sqlstore.Migrate. The caller must close it.
	Connect func(u *URL) (any, error)
}

// A Scheme describes a URL scheme and the syntax of its URLs.
type Scheme struct {
	Name       string
	TLSName    string // the scheme's TLS variant, such as "etcds"; empty if TLS does not depend on the scheme alone
	Port       int    // the default port; 0 if the URL has a path instead of hosts
	Several    bool   // the URL may list several hosts
	Local      bool   // there is no server, and everything after :// is the path
	Named      bool   // the URL has no user or hosts, and its path starts with a name, such as a bucket
	Prefix     bool   // the path is put before each key as it is, so it must not end in a letter or digit
	Form, Help string // the URL's syntax and a description, for help texts
}

// A Parameter describes a query parameter that a store's URLs accept.
type Parameter struct {
	Name       string
	Form, Help string // the syntax and a description, for help texts; empty to omit the parameter there
	Secret     bool   // the value is never printed
	Variable   string // the environment variable that supplies a secret value if the URL has none

	// Read validates the value, and stores it in u. If Read is nil, the value is stored unchanged.
	Read func(u *URL, value string) error
}

// Promises are the properties of a store that can be derived from its URL, without connecting.
type Promises struct {
	Private bool // only this process sees the locks
	Quorum  bool // a grant needs a majority of the store's servers

	Evictable bool // the user accepts that the store may evict a held lock, and grant it to another client
}

func (o *Opener) scheme(name string) (Scheme, bool) {
	for _, s := range o.Schemes {
		if name != "" && (name == s.Name || name == s.TLSName) {
			return s, true
		}
	}
	return Scheme{}, false
}

// parameter returns the named parameter and its index in o.Parameters. For an unknown name the
// index is len(o.Parameters), so that it sorts last.
func (o *Opener) parameter(name string) (Parameter, int) {
	for i, p := range o.Parameters {
		if p.Name == name {
			return p, i
		}
	}
	return Parameter{}, len(o.Parameters)
}
