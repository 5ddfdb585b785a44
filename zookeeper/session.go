package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

// authenticate sends the user's credentials, and retries until that succeeds or the backend is closed.
// After a success, the zk library resends them on each new connection.
func (b *backend) authenticate() {
	for b.o.User != "" {
		err := b.explain(b.conn.AddAuth("digest", []byte(b.o.User+":"+b.o.Password)))
		if err == nil {
			break
		}
		b.login.failed(err)
		select {
		case <-b.stop:
			return
		case <-time.After(loginPause):
		}
	}
	b.login.succeeded()
}

// ready waits until the session is authenticated. No request may be sent before that.
func (b *backend) ready(ctx context.Context) error {
	err := b.login.wait(ctx, b.stop)
	if errors.Is(err, errNotLoggedIn) { // other errors are explained already
		return b.explain(err)
	}
	return err
}

// withNewestPassword calls do, and once more if it was denied and the password has changed. The
// session keeps its earlier identities, so it can still renew the claims that it has.
func (b *backend) withNewestPassword(do func() error) error {
	used := b.login.password()
	denial := do()
	if b.pool.refresh == nil || !errors.Is(b.explain(denial), fs.ErrPermission) {
		return denial
	}
	password, err := b.pool.refresh()
	if err != nil || password == used || b.conn.AddAuth("digest", []byte(b.o.User+":"+password)) != nil {
		return denial
	}
	b.login.rotated(password)
	if err = do(); b.hadNoEffect(err) {
		return denial // the first call may have done a part
	}
	return err
}

// awaitServer waits while no server can be dialed. It returns a refusal if ctx ends first, or if the zk
// library has tried every server.
//
// That library keeps an unsent request for a second or more, whatever its deadline, and the caller would
// then have to withdraw a claim that was never sent. A harmless read therefore waits in its place.
func (b *backend) awaitServer(ctx context.Context) error {
	if !b.dialer.unreachable.Load() {
		return nil
	}
	read := make(chan error, 1)
	go func() {
		_, _, err := b.conn.Exists(b.o.Root)
		read <- err
	}()
	select {
	case err := <-read:
		if errors.Is(err, zk.ErrNoServer) {
			return b.explain(err)
		}
		return nil // if the read has failed otherwise, the caller's own request finds out why
	case <-ctx.Done():
		return b.explain(zk.ErrNoServer)
	}
}

// checkSession returns an error if the negotiated session timeout is too short for any claim.
func (b *backend) checkSession() error {
	if agreed := b.dialer.sessionTimeout(); agreed > 0 && agreed < 2*b.o.TickTime {
		return fmt.Errorf("%w: the servers granted a session timeout of %v, less than two ticks of %v each; "+
			"set ?tick= or Options.TickTime to their tickTime, or raise their maxSessionTimeout", driver.ErrUnsupported, agreed, b.o.TickTime)
	}
	return nil
}

// mayDelete returns an error if this client lacks the permission to delete nodes below key, so that it
// never creates a claim that it can't release. It tests the permission by deleting a node that does
// not exist, which works because the servers check permissions first. A success is cached per key.
func (b *backend) mayDelete(key string) error {
	if b.login.isCleared(key) {
		return nil
	}
	if !slices.ContainsFunc(b.o.ACL, func(a zk.ACL) bool { return a.Perms&zk.PermDelete != 0 }) {
		return denied("no client could release a lock: add the delete permission to Options.ACL", zk.ErrInvalidACL)
	}
	switch err := b.conn.Delete(b.dir(key)+"/%none", -1); {
	case errors.Is(err, zk.ErrNoAuth) && b.o.User == "":
		return denied(fmt.Sprintf("a client without a user may not delete nodes under %.100s: %s, or grant the cdrw permissions with setAcl", b.dir(key), giveUser), err)
	case errors.Is(err, zk.ErrNoAuth):
		return denied(fmt.Sprintf("the user may not delete nodes under %.100s: check the password, and grant the cdrw permissions with setAcl", b.dir(key)), err)
	case err != nil && !errors.Is(err, zk.ErrNoNode):
		return err
	}
	b.login.passedCheck(key)
	return nil
}

// hosts implements zk.HostProvider. It keeps the servers' host names unresolved, so that each dial does
// a new DNS lookup, and a TLS certificate is verified against the name.
type hosts struct {
	mu    sync.Mutex
	list  []string // guarded by mu
	next  int      // guarded by mu
	tried int      // how many connection attempts were made since the last success; guarded by mu
}

// Init implements zk.HostProvider.
func (h *hosts) Init(servers []string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = slices.Clone(servers)
	rand.Shuffle(len(h.list), func(i, j int) { h.list[i], h.list[j] = h.list[j], h.list[i] })
	return nil
}

// Len implements zk.HostProvider.
func (h *hosts) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.list)
}

// Next implements zk.HostProvider.
func (h *hosts) Next() (server string, retryStart bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	server = h.list[h.next%len(h.list)]
	h.next++
	h.tried++
	return server, h.tried > len(h.list) && h.tried%len(h.list) == 1%len(h.list)
}

// Connected implements zk.HostProvider.
func (h *hosts) Connected() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tried = 0
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}
