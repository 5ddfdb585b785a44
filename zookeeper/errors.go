package zookeeper

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"sync"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// The ZooKeeper client has no error values for these server error codes, so they are matched by their
// text.
const (
	localSession  = "unknown error: -120"
	loginRequired = "unknown error: -124"
	overQuota     = "unknown error: -125"
)

// explain classifies a ZooKeeper error, and adds advice for the user. If the client could not send the
// request, or the server rejected the request, the returned error says that the request had no effect.
// After a broken connection, it is unknown whether the request had an effect.
func (b *backend) explain(err error) error {
	switch {
	case err == nil, errors.Is(err, driver.ErrRefused), driver.Final(err):
		return err
	case (errors.Is(err, zk.ErrClosing) || errors.Is(err, zk.ErrConnectionClosed)) && b.sessionOver():
		return fmt.Errorf("%w: %w", errClosed, err)
	case errors.Is(err, zk.ErrConnectionClosed):
		return retry.Mark(err, retry.ErrDisconnected)
	case errors.Is(err, zk.ErrNoServer):
		if cause := b.dialer.rejections.byMost(b.servers); cause != nil {
			return denied(b.certificateAdvice(cause), cause)
		}
		if server := b.dialer.hangUp.Load(); server != nil && b.dialer.sessionTimeout() > 0 {
			return fmt.Errorf("%w: no server can be reached: %s closes this client's connections. %s", driver.ErrRefused, *server, hangUpAdvice)
		}
		if cause := b.dialer.failure.Load(); cause != nil {
			return fmt.Errorf("%w: no server can be reached: %w", driver.ErrRefused, *cause)
		}
		return fmt.Errorf("%w: no server can be reached: %w", driver.ErrRefused, err)
	case errors.Is(err, zk.ErrNoAuth) && b.o.User == "":
		return denied("the node requires a user, but none was given: "+giveUser, err)
	case errors.Is(err, zk.ErrNoAuth):
		return denied("the node belongs to another user, or the password is wrong", err)
	case errors.Is(err, zk.ErrInvalidACL), errors.Is(err, zk.ErrAuthFailed):
		return denied("the servers rejected that user or ACL", err)
	case err.Error() == loginRequired:
		return denied("the servers require authentication (enforce.auth.enabled or sessionRequireClientSASLAuth): allow the digest scheme on them, and "+giveUser, err)
	case err.Error() == localSession:
		return fmt.Errorf("%w: the servers don't allow ephemeral nodes: set localSessionsUpgradingEnabled=true", driver.ErrUnsupported)
	case err.Error() == overQuota:
		return fmt.Errorf("%w: the hard quota of %s is used up (enforceQuota): raise it with setquota", driver.ErrRefused, b.o.Root)
	}
	return err
}

// A server hangs up on a client that has seen a later transaction than it has itself. A new session
// would be served, but its tokens would fall. A server without a majority hangs up in the same way.
const hangUpAdvice = "It may lack a majority, or it may have lost its data. " +
	"If this continues while new clients get locks, restart all clients, and reset the tokens that guards have stored"

const giveUser = "give a user, as in zk://USER:PASSWORD@HOST"

// certificateAdvice tells the user what to do about a rejected TLS certificate.
func (b *backend) certificateAdvice(rejection error) string {
	switch _, theirs := errors.AsType[*tls.CertificateVerificationError](rejection); {
	case theirs, b.o.TLS == nil: // we rejected the server's certificate, or a custom Options.Dial does the TLS handshake
		return "check the certificates"
	case len(b.o.TLS.Certificates) == 0 && b.o.TLS.GetClientCertificate == nil:
		return "the servers require a client certificate: add ?cert=FILE&key=FILE to the URL, or set it in Options.TLS"
	}
	return "the servers rejected the client certificate: set ?cert=FILE&key=FILE to one that is signed by a CA in their ssl.trustStore"
}

// denied returns a permission error: nothing was done, and a retry won't help.
func denied(why string, err error) error {
	return fmt.Errorf("%w: %w: %s: %w", driver.ErrRefused, fs.ErrPermission, why, err)
}

// unknownOutcome converts err to an error that does not claim that the request had no effect.
func (b *backend) unknownOutcome(err error) error {
	switch why := b.explain(err); {
	case errors.Is(why, fs.ErrPermission):
		return fmt.Errorf("%w after part of the request had taken effect: check the certificates, and the cdrw permissions under %s: %v", fs.ErrPermission, b.o.Root, err)
	case errors.Is(why, driver.ErrRefused):
		return fmt.Errorf("failed after part of the request had taken effect: %v", why)
	default:
		return why
	}
}

// hadNoEffect reports whether the request that failed with err has certainly done nothing.
func (b *backend) hadNoEffect(err error) bool {
	err = b.explain(err)
	return errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrUnsupported)
}

// rejections are the servers with which TLS has failed because of a certificate, theirs or
// ours, since the last connect response from any server.
type rejections struct {
	mu  sync.Mutex
	why map[string]error // each server's certificate error, by address; guarded by mu
}

// note records err for the server at address, if it is a certificate error. With TLS 1.3 a server
// rejects the client's certificate only after the handshake, so err may come from the first read.
func (r *rejections) note(address string, err error) {
	_, theirs := errors.AsType[*tls.CertificateVerificationError](err)
	alert, ok := errors.AsType[*net.OpError](err)
	ours := ok && alert.Op == "remote error" &&
		(strings.Contains(alert.Err.Error(), "certificate") || alert.Err.Error() == "tls: handshake failure")
	if !theirs && !ours {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.why == nil {
		r.why = make(map[string]error)
	}
	r.why[address] = err
}

func (r *rejections) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.why)
}

// byMost returns one of the certificate errors if a majority of the servers has one, and otherwise
// nil. A single server with a bad certificate is treated like a server that is down.
func (r *rejections) byMost(servers int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, err := range r.why {
		if len(r.why) > servers/2 {
			return err
		}
	}
	return nil
}
