// Package users checks the logins of pawl serve.
//
// Credentials are in the --users file, and permissions in the separate --rights file. A line of the
// --users file has no room for permissions, because any text after the name may be part of a login token.
package users

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawlock/pawl/serve"
)

// Config has the flags of pawl serve that define its users. Each may be empty.
type Config struct {
	File      string   // the file with user names and secrets
	Header    string   // the HTTP header in which a proxy on this machine names the user
	Operators []string // the users who may change locks; nil means all users
	Rights    string   // the file with roles and prefixes, an alternative to Operators
}

// A Login authenticates requests to pawl serve, and determines each user's permissions.
type Login struct {
	Warnings []string // warnings about lines of the files that may not mean what their author intended

	config Config
	users  map[string]secret // by name
	bearer map[string]string // maps a token's digest to its user's name
	decoy  []byte            // some user's hash; checked for an unknown name, so that its rejection takes as long
	rights map[string]rights // by name; nil without a --rights file

	key  []byte        // the random HMAC key for digests
	busy chan struct{} // a semaphore that allows one bcrypt check at a time

	mu    sync.Mutex
	known map[string]string // guarded by mu; by user, the digest of the password that was last verified
}

// Load reads the files that c names.
func Load(c Config) (*Login, error) {
	l := &Login{config: c, key: make([]byte, sha256.Size), busy: make(chan struct{}, 1), known: map[string]string{}}
	_, _ = rand.Read(l.key) // it never fails
	if c.File != "" {
		if err := l.readUsers(); err != nil {
			return nil, fmt.Errorf("cannot use --users %q: %w", c.File, err)
		}
	}
	if c.Rights != "" {
		if err := l.readRights(); err != nil {
			return nil, fmt.Errorf("cannot use --rights %q: %w", c.Rights, err)
		}
	}
	return l, nil
}

// required reports whether requests must be authenticated.
func (l *Login) required() bool { return l.users != nil || l.config.Header != "" }

func (l *Login) has(user string) bool {
	_, ok := l.users[user]
	return ok
}

// Authorize returns who has sent r, and what that user may do.
func (l *Login) Authorize(r *http.Request) (string, serve.Role) {
	user, ok := l.user(r)
	switch {
	case !ok && !l.has(user):
		return "", serve.None // an unknown name may be a secret in the wrong field, so keep it out of the log
	case !ok:
		return user, serve.None
	}
	return user, l.rightsOf(user).role
}

func (l *Login) user(r *http.Request) (string, bool) {
	if !l.required() {
		return "", true
	}
	// The proxy's header takes precedence over the Authorization header, because the proxy may also
	// forward a password that it has already checked itself.
	if name := l.named(r); name != "" {
		return name, true
	}
	scheme, value, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch strings.ToLower(scheme) {
	case "bearer":
		user := cmp.Or(l.bearer[l.digest(value)], l.bearer[l.digest(strings.TrimSpace(value))])
		return user, user != ""
	case "basic":
		pair, err := base64.RawStdEncoding.DecodeString(strings.Trim(value, " ="))
		user, password, ok := strings.Cut(string(pair), ":")
		if !l.has(user) {
			user = strings.TrimSpace(user)
		}
		return user, err == nil && ok && l.check(r.Context(), user, password)
	}
	return "", false
}

// named returns the user name from the proxy's header, or "" if there is none. It trusts only loopback
// connections, because a remote client could put any name in the header.
func (l *Login) named(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	names := r.Header.Values(l.config.Header)
	if l.config.Header == "" || err != nil || !from.Addr().Unmap().IsLoopback() || len(names) != 1 {
		return ""
	}
	return names[0]
}

// check reports whether password is the password or the token of user.
//
// A bcrypt check takes about 50 ms of CPU time. The server therefore caches a verified password, and
// checks all others one at a time, so a client that guesses passwords does not slow down users who
// have already logged in.
func (l *Login) check(ctx context.Context, user, password string) bool {
	digest := l.digest(password)
	if l.knows(user, digest) {
		return true
	}
	select {
	case l.busy <- struct{}{}:
		defer func() { <-l.busy }()
	case <-ctx.Done():
		return false
	}
	if l.knows(user, digest) { // an earlier request may have verified it while this one waited
		return true
	}
	hash := l.users[user].hash
	exists := hash != nil
	if !exists {
		hash = l.decoy // so that the response time does not reveal whether the user exists
	}
	if bcrypt.CompareHashAndPassword(hash, []byte(password)) != nil || !exists {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.known[user] = digest
	return true
}

func (l *Login) knows(user, digest string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known[user] == digest || slices.Contains(l.users[user].tokens, digest)
}

// digest returns the HMAC of a password or token. Clients don't know the HMAC key, so they learn nothing
// from how long a comparison of two digests takes.
func (l *Login) digest(secret string) string {
	h := hmac.New(sha256.New, l.key)
	h.Write([]byte(secret))
	return string(h.Sum(nil))
}
