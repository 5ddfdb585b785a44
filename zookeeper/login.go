package zookeeper

import (
	"cmp"
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/internal/recent"
)

// A login is a session's identity: whether the server has its credentials yet, its newest password, and
// the keys on which it is known to have the delete permission.
//
// In ZooKeeper a password is an identity. The servers accept any, and a node lists the hashes that may use
// it. A password therefore changes when somebody sets other ACLs.
type login struct {
	o           *Options
	authed      chan struct{}
	lastFailure atomic.Pointer[error]
	newPassword atomic.Pointer[string]

	mu      sync.Mutex
	cleared recent.Map[string, bool]
}

// loginPause is the time between two attempts to log in.
const loginPause = 100 * time.Millisecond

var errNotLoggedIn = fmt.Errorf("%w before the request was cancelled or timed out", zk.ErrNoServer)

func newLogin(o *Options) *login { return &login{o: o, authed: make(chan struct{})} }

func (l *login) succeeded()              { close(l.authed) }
func (l *login) failed(err error)        { l.lastFailure.Store(&err) }
func (l *login) rotated(password string) { l.newPassword.Store(&password) }

// wait returns nil once the login has succeeded. It gives up at a denial, or when ctx or stop is done.
func (l *login) wait(ctx context.Context, stop <-chan struct{}) error {
	select {
	case <-l.authed:
		return nil
	default:
	}
	for {
		select {
		case <-l.authed:
			return nil
		case <-stop:
			return errClosed
		case <-ctx.Done():
			return errNotLoggedIn
		case <-time.After(loginPause):
			if why := l.lastFailure.Load(); why != nil && errors.Is(*why, fs.ErrPermission) {
				return *why
			}
		}
	}
}

func (l *login) password() string { return *cmp.Or(l.newPassword.Load(), &l.o.Password) }

// acl returns that of a new node.
func (l *login) acl() []zk.ACL {
	if password := l.newPassword.Load(); password != nil {
		return ownerACL(l.o.User, *password)
	}
	return l.o.ACL
}

// isCleared reports whether key has recently passed the check of the delete permission.
func (l *login) isCleared(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	cleared, _ := l.cleared.Get(key)
	return cleared
}

func (l *login) passedCheck(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cleared.Set(key, true)
}

// ownerACL gives all rights to a user. The hash is SHA-1, which GODEBUG=fips140=only forbids.
// Then the server puts in the identities of the session.
func ownerACL(user, password string) []zk.ACL {
	if fips140.Enforced() {
		return zk.AuthACL(zk.PermAll)
	}
	return zk.DigestACL(zk.PermAll, user, password)
}
