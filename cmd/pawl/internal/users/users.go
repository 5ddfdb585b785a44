// Package users checks the logins of pawl serve.
//
// Permissions have a separate file. In the users file, any text after the name may be part of a login
// token, so a line has no room for them.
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

// Config has the flags of pawl serve that say who its users are. Any may be empty.
type Config struct {
	File      string   // with names and secrets
	Header    string   // in which a proxy on this machine names the user
	Operators []string // the users who may change locks; nil for all
	Rights    string   // a file with roles and prefixes, in place of Operators
}

// A Login finds out which user sends a request to pawl serve, and what the user may do.
type Login struct {
	Warnings []string // about lines that may not mean what their author thinks

	config Config
	users  map[string]secret // by name
	bearer map[string]string // by the digest of a token: the name of its user
	decoy  []byte            // the hash of any password
	rights map[string]rights // by name; nil without a file

	key  []byte        // of the digests, drawn at the start
	busy chan struct{} // has room for one check of a password

	mu    sync.Mutex
	known map[string]string // guarded by mu; by user: the digest of the password that was right
}

// Load reads the files of c.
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

// required reports whether users have to say who they are.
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
		return "", serve.None // an unknown name may be a secret, and must not reach the log
	case !ok:
		return user, serve.None
	}
	return user, l.rightsOf(user).role
}

func (l *Login) user(r *http.Request) (string, bool) {
	if !l.required() {
		return "", true
	}
	// The name comes first. The proxy may also pass on the password that it has checked.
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

// named returns the user that a proxy on this machine names, empty if it names none. Another
// machine could write any name into the header.
func (l *Login) named(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	names := r.Header.Values(l.config.Header)
	if l.config.Header == "" || err != nil || !from.Addr().Unmap().IsLoopback() || len(names) != 1 {
		return ""
	}
	return names[0]
}

// check reports whether password is that of user, or the user's token.
//
// A check with bcrypt takes a processor for a twentieth of a second. So the server remembers
// a password that was right, and checks the others one at a time. A client that tries many
// passwords does not slow down the users who are known.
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
	if l.knows(user, digest) { // from a request that was ahead of this one
		return true
	}
	hash := l.users[user].hash
	exists := hash != nil
	if !exists {
		hash = l.decoy // so that the time doesn't tell who exists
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

// digest has a secret key, so the time that a comparison of digests takes tells nothing.
func (l *Login) digest(secret string) string {
	h := hmac.New(sha256.New, l.key)
	h.Write([]byte(secret))
	return string(h.Sum(nil))
}
