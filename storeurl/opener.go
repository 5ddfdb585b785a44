// Package storeurl opens a store from its URL, as the pawl program does:
//
//	backend, err := storeurl.Open(os.Getenv("PAWL_URL"), goredis.Opener(), etcd.Opener())
//
// The package of each store has an [Opener]. A program links only the stores that it names.
//
// The parser is not net/url, whose errors quote the password, and which cuts one at a raw #.
// Here user and password end at the last @ before the path. A % that begins no escape stands
// for itself. An error never shows a part of the URL that could belong to a password.
package storeurl

import (
	"fmt"
	"os"
	"strings"

	"github.com/pawlock/pawl/driver"
)

// Open returns the backend that url names. If url has no password, Open takes it from the
// opener's PasswordVariables, without a newline at its end. If the server's password does end
// in one, call [Parse], [URL.AddPasswords] and [URL.Open] yourself.
//
// An error in url wraps [driver.ErrInvalid].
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

// An Opener knows the URLs of one store. It needs Schemes and Open; the rest is optional.
// The errors of its functions must not quote a URL that is still being parsed.
type Opener struct {
	Schemes    []Scheme
	Aliases    map[string]string // from other names of schemes to those in Schemes
	Parameters []Parameter

	PasswordVariables []string // of the environment; the first that is set counts
	PasswordNeedsUser bool     // the variables count only if the URL has a user

	// Rewrite turns a form that other clients of the store use into a URL.
	// It returns any other text as it is.
	Rewrite func(text string) string
	// Other reads a parameter that is not in Parameters. If it is nil, those are refused.
	Other func(u *URL, name, value string) error
	// Clean checks a parsed URL, and gives it its usual form.
	Clean func(u *URL) error
	// Join makes one store of several. If it is nil, several URLs are refused.
	Join func(nodes []*URL) (*URL, error)
	// Promises tells what follows from the URL alone. The backend's Traits tell the rest.
	Promises func(u *URL) Promises
	// Open returns a backend whose Close also closes its connections.
	Open func(u *URL) (driver.Backend, error)
	// Connect returns a client of the store's own library, such as a *sql.DB for
	// sqlstore.Migrate. The caller closes it.
	Connect func(u *URL) (any, error)
}

// A Scheme is one form of URL.
type Scheme struct {
	Name       string
	TLSName    string // the same over TLS; empty if the scheme does not decide that
	Port       int    // the default. If it is 0, the URL has a path in place of hosts
	Several    bool   // it takes several hosts
	Local      bool   // there is no server: all after :// is the path
	Named      bool   // a name, such as a bucket, stands in place of the hosts, and begins the path. There is no user
	Form, Help string // for people
}

// A Parameter is a name that may follow the ? of a URL.
type Parameter struct {
	Name       string
	Form, Help string // for people; empty if help leaves it out
	Secret     bool   // it is never shown
	Variable   string // of the environment, for a secret that the URL lacks

	// Read checks the value and puts it into u. If Read is nil, the value is kept as it is.
	Read func(u *URL, value string) error
}

// Promises say who decides about a lock.
type Promises struct {
	Private bool // only this process sees the locks
	Quorum  bool // a majority of the store's servers decides

	Evictable bool // the user accepts that the store drops a held lock, and grants it again
}

func (o *Opener) scheme(name string) (Scheme, bool) {
	for _, s := range o.Schemes {
		if name != "" && (name == s.Name || name == s.TLSName) {
			return s, true
		}
	}
	return Scheme{}, false
}

// parameter returns the parameter with that name, and its place. Unknown ones come last.
func (o *Opener) parameter(name string) (Parameter, int) {
	for i, p := range o.Parameters {
		if p.Name == name {
			return p, i
		}
	}
	return Parameter{}, len(o.Parameters)
}
