// Package storeurl opens a store from its URL, as the pawl CLI does:
//
//	backend, err := storeurl.Open(os.Getenv("PAWL_URL"), goredis.Opener(), etcd.Opener())
//
// Each store's package provides an [Opener]. Your program links only the stores whose openers it uses.
// An error never shows a part of the URL that could belong to a password.
package storeurl

import (
	"fmt"
	"os"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/urlparse"
)

// Open parses url and returns its backend. If url has no password, Open reads one from PAWL_PASSWORD
// or the store's own variable, and strips trailing newlines. If your password really ends in a
// newline, call [Parse], and the URL's AddPasswords and Open.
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

// Parse parses url with the first opener that supports its scheme. Use it to change the [URL] before
// you open it.
func Parse(url string, openers ...Opener) (*URL, error) { return urlparse.Parse(url, openers...) }

// An Opener parses and opens the URLs of one kind of store. Its fields are internal.
type Opener = urlparse.Opener

// A URL is a parsed store URL. These fields and methods are for you, and the others are internal:
//
//	Refresh func() (string, error) // if set, returns the password for a new connection
//	Nodes   []*URL                 // the servers of a quorum: set Refresh on each
//
//	AddPasswords(lookup func(variable string) (string, bool)) // fills in missing passwords, as from os.LookupEnv
//	Open() (driver.Backend, error)                            // closing the backend closes its connections
//	String() string                                           // the URL without users and passwords
type URL = urlparse.URL
