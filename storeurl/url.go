package storeurl

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/percent"
)

// A URL is a parsed store URL. Create one with [Parse].
type URL struct {
	Scheme         string // the canonical scheme name, never an alias
	Hosts          []Host
	Path           string // percent-decoded; if the URL has hosts, it has no leading slash unless the opener adds one
	RawPath        string // the encoded path, as String prints it
	User, Password string
	HasPassword    bool // a password was given, even if it is empty
	TLS            TLS
	Query          [][2]string // the name and value of each parameter that has no field of its own
	Nodes          []*URL      // the independent servers of a quorum, each with its own password

	// Refresh, if set, returns the password for a new connection. For a quorum, set it on each of the Nodes.
	Refresh func() (string, error)
	// Dial, if set, connects to a server. The opener adds TLS. Redlock uses it only if it is set on
	// each of the Nodes.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	DefaultHost bool // the URL names no host, so Hosts has localhost

	opener Opener
	stored bool // it comes from ParseStored
}

// Open returns the backend for u. The backend connects lazily, so an unreachable server causes an
// error only on the first request. A quorum of independent servers (see [Join]) is the exception:
// Open checks its servers, for up to a second. Closing the backend also closes its connections.
func (u *URL) Open() (driver.Backend, error) {
	if u.opener.Open == nil {
		return nil, fmt.Errorf("%w: the URL has no opener: create it with Parse", driver.ErrInvalid)
	}
	return u.opener.Open(u)
}

// Kind returns the description of the URL's scheme.
func (u *URL) Kind() Scheme {
	s, _ := u.opener.scheme(u.Scheme)
	return s
}

// Secure reports whether the URL's scheme is the TLS variant, such as rediss.
func (u *URL) Secure() bool { return u.Scheme == u.Kind().TLSName }

// Promises returns the store's guarantees that can be derived from the URL alone.
func (u *URL) Promises() Promises {
	if u.opener.Promises == nil {
		return Promises{}
	}
	return u.opener.Promises(u)
}

// Servers returns the URLs that can each have a password: u.Nodes for a quorum, nil for a scheme
// without hosts ([Scheme].Local or [Scheme].Named), and otherwise u itself.
func (u *URL) Servers() []*URL {
	switch {
	case u.Kind().Local, u.Kind().Named:
		return nil
	case len(u.Nodes) > 0:
		return u.Nodes
	}
	return []*URL{u}
}

// AddPasswords fills in the passwords and secret parameters that u lacks. It calls lookup, such
// as [os.LookupEnv], with the names of the opener's environment variables.
func (u *URL) AddPasswords(lookup func(variable string) (string, bool)) {
	for _, s := range u.Servers() {
		for _, name := range u.opener.PasswordVariables {
			lacksUser := u.opener.PasswordNeedsUser && s.User == ""
			if s.HasPassword || lacksUser {
				break
			}
			s.Password, s.HasPassword = lookup(name)
		}
	}
	for _, p := range u.opener.Parameters {
		if p.Variable != "" && u.Get(p.Name) == "" {
			secret, _ := lookup(p.Variable)
			u.Set(p.Name, secret)
		}
	}
}

// Get returns the value of the named query parameter, or "" if it is not set.
func (u *URL) Get(name string) string {
	for _, q := range u.Query {
		if q[0] == name {
			return q[1]
		}
	}
	return ""
}

// Set sets a query parameter, or removes it if value is empty. It does not affect copies of u.
func (u *URL) Set(name, value string) {
	u.Query = slices.DeleteFunc(slices.Clone(u.Query), func(q [2]string) bool { return q[0] == name })
	if value != "" {
		u.Query = append(u.Query, [2]string{name, value})
	}
}

// String returns the URL without user names and passwords. Two URLs for the same store may give
// different strings.
func (u URL) String() string {
	var hosts, list []string
	for _, h := range u.Hosts {
		hosts = append(hosts, h.String())
	}
	query := append([][2]string{{"ca", u.TLS.CA}, {"cert", u.TLS.Cert}, {"key", u.TLS.Key}}, u.Query...)
	if u.TLS.Insecure {
		query = append(query, [2]string{"insecure", "true"})
	}
	slices.SortStableFunc(query, func(a, b [2]string) int {
		_, i := u.opener.parameter(a[0])
		_, j := u.opener.parameter(b[0])
		return i - j
	})
	for _, q := range query {
		value := percent.Encode(q[1], "%?&#@=")
		if len(u.Hosts) > 0 && u.isName(q[0]) {
			value = percent.Encode(value, ",;")
		}
		if p, _ := u.opener.parameter(q[0]); !p.Secret && q[1] != "" {
			list = append(list, percent.Encode(q[0], "%?&#@=")+"="+value)
		}
	}
	s := u.Scheme + "://" + strings.Join(hosts, ",") + u.escapedPath()
	if len(list) > 0 {
		s += "?" + strings.Join(list, "&")
	}
	return s
}
