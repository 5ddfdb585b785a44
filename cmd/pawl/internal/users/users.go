// Package users checks the logins of pawl serve.
package users

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawlock/pawl/internal/textfile"
	"github.com/pawlock/pawl/serve"
)

// A Login finds out which user sends a request to pawl serve, and what the user may do.
type Login struct {
	hashes    map[string][]byte // by user: the bcrypt hash of a password
	tokens    map[string][]byte // by user: the digest of a token
	header    string            // in which a proxy on this machine names the user
	operators []string          // the users who may change locks; nil for all

	key  []byte        // of the digests, drawn at the start
	busy chan struct{} // has room for one check of a password

	mu    sync.Mutex
	known map[string][]byte // guarded by mu; by user: the digest of the password that was right
}

// Load returns the users of file, and those that a proxy names in header. Either may be
// empty. If operators is nil, all users are operators.
func Load(file, header string, operators []string) (*Login, error) {
	l := &Login{header: header, operators: operators, key: make([]byte, sha256.Size), busy: make(chan struct{}, 1), known: map[string][]byte{}}
	_, _ = rand.Read(l.key) // it never fails
	if file != "" {
		if err := l.read(file); err != nil {
			return nil, fmt.Errorf("cannot use --users %q: %w", file, err)
		}
	}
	return l, nil
}

// required reports whether users have to say who they are.
func (l *Login) required() bool { return l.hashes != nil || l.header != "" }

// read reads the users of a file. Each line has a name, a colon, and either the hash of a
// password, as htpasswd -B writes it, or a token. The errors never have a secret in them.
func (l *Login) read(file string) error {
	text, err := textfile.Read(file, 1<<20)
	if err != nil {
		return err
	}
	l.hashes, l.tokens = map[string][]byte{}, map[string][]byte{}
	number := 0
	for line := range strings.Lines(text) {
		number++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		user, secret, _ := strings.Cut(line, ":")
		secret, _, _ = strings.Cut(secret, " #")
		secret, _, _ = strings.Cut(secret, "\t#")
		user, secret = strings.TrimSpace(user), strings.TrimSpace(secret)
		_, notHash := bcrypt.Cost([]byte(secret))
		switch {
		case user == "" || secret == "":
			return fmt.Errorf("line %d is not NAME:HASH or NAME:TOKEN", number)
		case l.hashes[user] != nil || l.tokens[user] != nil:
			return fmt.Errorf("line %d names a user for the second time", number)
		case notHash == nil:
			l.hashes[user] = []byte(secret)
		case strings.ContainsAny(secret[:1], "${"): // a hash of another kind
			return fmt.Errorf("line %d has no hash of bcrypt: make it with htpasswd -B", number)
		case len(secret) < 20:
			return fmt.Errorf("line %d has a token that is easy to guess: make one with openssl rand -hex 20", number)
		default:
			l.tokens[user] = l.digest(secret)
		}
	}
	if len(l.hashes)+len(l.tokens) == 0 {
		return errors.New("it names no user")
	}
	for _, name := range l.operators {
		if l.header == "" && l.hashes[name] == nil && l.tokens[name] == nil { // a proxy may name others
			return fmt.Errorf("it has no user %q: add the user, or correct --operators", name)
		}
	}
	return nil
}

// Authorize returns who has sent r, and what that user may do.
func (l *Login) Authorize(r *http.Request) (string, serve.Role) {
	user, ok := l.user(r)
	switch {
	case !ok && l.hashes[user] == nil && l.tokens[user] == nil:
		return "", serve.None // an unknown name may be a secret, and must not reach the log
	case !ok:
		return user, serve.None
	case l.operators != nil && !slices.Contains(l.operators, user):
		return user, serve.Viewer
	}
	return user, serve.Operator
}

func (l *Login) user(r *http.Request) (string, bool) {
	if !l.required() {
		return "", true
	}
	// The name comes first. The proxy may also pass on the password that it has checked.
	if name := l.named(r); name != "" {
		return name, true
	}
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		digest := l.digest(strings.TrimSpace(token))
		for user, want := range l.tokens {
			if hmac.Equal(digest, want) {
				return user, true
			}
		}
		return "", false
	}
	if user, password, ok := r.BasicAuth(); ok {
		return user, l.check(r.Context(), user, password)
	}
	return "", false
}

// named returns the user that a proxy on this machine names, empty if it names none. Another
// machine could write any name into the header.
func (l *Login) named(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	names := r.Header.Values(l.header)
	if l.header == "" || err != nil || !from.Addr().Unmap().IsLoopback() || len(names) != 1 {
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
	l.mu.Lock()
	known := l.known[user]
	l.mu.Unlock()
	if hmac.Equal(digest, known) || hmac.Equal(digest, l.tokens[user]) {
		return true
	}
	select {
	case l.busy <- struct{}{}:
		defer func() { <-l.busy }()
	case <-ctx.Done():
		return false
	}
	hash, exists := l.hashes[user]
	if !exists {
		for _, hash = range l.hashes { // the hash of any user, so that the time doesn't tell who exists
			break
		}
	}
	if bcrypt.CompareHashAndPassword(hash, []byte(password)) != nil || !exists {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.known[user] = digest
	return true
}

func (l *Login) digest(secret string) []byte {
	h := hmac.New(sha256.New, l.key)
	h.Write([]byte(secret))
	return h.Sum(nil)
}
