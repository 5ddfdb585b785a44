// Package failure maps Redis errors to the driver's errors, and adds advice for the user.
package failure

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/neterr"
	"github.com/pawlock/pawl/internal/retry"
)

// ErrReplaced is the refusal of a master whose successor the client has met.
var ErrReplaced = errors.New("the address leads to the old master again: point it to the new one, or wait 10 s if you have switched back")

// Explain classifies err, the error of a request. The argument what names the request in the
// message. The result matches [driver.ErrRefused] if err proves that nothing was done,
// [fs.ErrPermission] if the user lacks a permission, and [driver.ErrUnsupported] if the
// configuration prevents locking. After any other error the outcome is unknown.
func Explain(what string, err error) error {
	var op *net.OpError
	errors.As(err, &op)
	switch {
	case driver.Final(err):
		return err
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return unsupported("TLS handshake failed: trust the server's CA with ?ca=FILE, or any server with ?insecure=true", err)
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%w: TLS handshake failed: %w", driver.ErrUnsupported, err) // the handshake failed, so no command was sent
	case op != nil && op.Op == "remote error" && strings.Contains(op.Error(), "certificate"):
		return unsupported(clientCertificate(op), err)
	case errors.Is(err, driver.ErrRefused):
		return err
	case op != nil && op.Op == "dial":
		return Refused(err)
	case Code(err) == "":
		return fmt.Errorf("%s: %w", what, err)
	}
	switch Code(err) {
	case "LOADING":
		return retry.Mark(answered(what, err), retry.ErrEnding)
	case "BUSY", "MASTERDOWN", "CLUSTERDOWN", "TRYAGAIN", "ASK", "NOREPLICAS":
		return retry.Mark(answered(what, err), retry.ErrPassing)
	}
	return answered(what, err)
}

// Unexplained reports whether err is an error reply from the server that this package does not
// recognise.
func Unexplained(err error) bool {
	if code := Code(err); code == "" || code == "WRONGTYPE" {
		return false
	}
	err = answered("", err)
	return !errors.Is(err, driver.ErrRefused) && !retry.Hopeless(err)
}

// clientCertificate returns advice for the TLS alert with which a server rejected the client's
// certificate.
func clientCertificate(alert *net.OpError) string {
	if strings.Contains(alert.Error(), "certificate required") {
		return "TLS handshake failed: the server's tls-auth-clients requires a trusted client certificate: add ?cert=FILE&key=FILE"
	}
	return "TLS handshake failed: the server rejected the client certificate: set ?cert=FILE&key=FILE to one that is valid, " +
		"and signed by a CA in the server's tls-ca-cert-file"
}

// answered classifies an error reply from the server, and adds advice for the user.
func answered(what string, err error) error {
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	switch {
	case says("The user executing the script can't"), // the wording of Redis 7.0 and earlier
		says("ACL failure in script"):
		if Code(err) == "NOTIME" { // from rights.lua; Redis 7.0 does not name the denied command
			err = Advise("the user may not run TIME, and locks need the server's clock: ACL SETUSER name +time", err)
		}
		return fmt.Errorf("%s: %w: %w", what, fs.ErrPermission, err) // not ErrRefused, because the script had already started
	case says("Protocol error: unauthenticated"):
		err = Advise("NOAUTH Authentication required.", err)
	case says("READONLY this master has been replaced"): // from roll/former.lua and roll/ticket.lua
		return fmt.Errorf("%w: %w (%w)", driver.ErrRefused, ErrReplaced, err)
	case says("replica-read-only"):
		return fmt.Errorf("%w: %w", driver.ErrUnsupported, err)
	}
	switch Code(err) {
	case "NOPERM":
		return fmt.Errorf("%w: %w: %w%s", driver.ErrRefused, fs.ErrPermission, err, aclAdvice(err))
	case "NOAUTH", "WRONGPASS",
		"NOINFO": // from greet.lua
		return fmt.Errorf("%w: %w: %w", driver.ErrRefused, fs.ErrPermission, err)
	case "READONLY", "MASTERDOWN":
		return fmt.Errorf("%w: the server is a replica: connect to its master (%w)", driver.ErrRefused, err)
	case "NOREPLICAS":
		return fmt.Errorf("%w: start the replicas, or lower min-replicas-to-write unless one of them has been promoted (%w)", driver.ErrRefused, err)
	case "ASK", "TRYAGAIN":
		return fmt.Errorf("%w: the key's slot is migrating to another master: if the migration is stuck, run redis-cli --cluster fix HOST:PORT (%w)", driver.ErrRefused, err)
	case "LOADING", "MISCONF", "OOM", "BUSY", "MOVED", "CLUSTERDOWN", "CROSSSLOT", "NOSCRIPT",
		"FENCEOVERFLOW", "BADFENCE", "TTLTOOLONG": // acquire.lua returns these before it grants anything
		return Refused(err)
	case "NOTIME": // from rights.lua
		return unsupported("scripts may not call TIME on this server, and locks need its clock: look for rename-command in its configuration, or use another server", err)
	case "NORUNID", "EVICTS", // from pawl's scripts
		"DENIED": // the server is in protected mode
		return fmt.Errorf("%w: %w", driver.ErrUnsupported, err)
	}
	switch {
	case says("without any password configured"):
		return unsupported("the server requires no password: remove the password", err)
	case says("SELECT is not allowed in cluster mode"):
		return unsupported("the server is a cluster node, and a cluster has only database 0: connect with redis+cluster://", err)
	case says("cluster support disabled"):
		return unsupported("the server is not a cluster node: write redis://", err)
	case says("unknown command 'sentinel'"), says("unknown command 'SENTINEL'"):
		return unsupported("the server is not a sentinel: name the sentinels, or write redis://", err)
	case says("sentinels") && says("redis: nil"), says("No such master"): // the messages of go-redis and of rueidis, respectively
		return unsupported("the sentinels know no master of that name: run SENTINEL MASTERS to list the names", err)
	case says("DB index is out of range"):
		return unsupported("the server has no database with that number: choose a lower one, or raise the databases setting in its configuration", err)
	case RejectsFlags(err):
		return unsupported("the server can't compile the scripts: use Redis 6.2 or Valkey 7.2, or later", err)
	case says("after non deterministic commands"):
		return unsupported("a script may not write after it has read the time: run CONFIG SET lua-replicate-commands yes", err)
	case says("unknown command"), says("Unknown Redis command"), says("Unknown command"):
		return unsupported("the server lacks a command: look for rename-command in its configuration; for a sentinel write redis+sentinel://", err)
	case says("not allowed from script"), says("not allowed in script"):
		return unsupported("scripts may not call a command that locks need, such as TIME: use another server", err)
	case says("ompiling script"), says(tooManyClients):
		return Refused(err)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// aclAdvice returns what to append to a NOPERM error, so that it says which permission to grant.
func aclAdvice(err error) string {
	_, rest, _ := strings.Cut(err.Error(), "to run the '")
	command, _, _ := strings.Cut(rest, "'")
	switch {
	case command == "", command == "cluster": // the ACL denied a key, or a subcommand that Redis 6 does not name in the error
		return ": pawl doctor names the missing permission"
	case strings.HasPrefix(command, "sentinel"):
		return ": on each sentinel, run ACL SETUSER name +" + command
	}
	return ": run ACL SETUSER name +" + command
}

func unsupported(why string, err error) error {
	return fmt.Errorf("%w: %w", driver.ErrUnsupported, Advise(why, err))
}

// Advise prefixes err with advice for the user. The CLI prints such an error in full, whereas it
// shortens other network errors to their last part.
func Advise(advice string, err error) error { return &advised{advice, err} }

type advised struct {
	advice string
	err    error
}

// Error implements the error interface.
func (e *advised) Error() string { return e.advice + " (" + e.err.Error() + ")" }

// Unwrap returns the cause.
func (e *advised) Unwrap() error { return e.err }

// Advised tells the CLI not to shorten the error.
func (*advised) Advised() {}

// Refused wraps err in driver.ErrRefused, which says that the request had no effect. It returns err
// unchanged if err already matches ErrRefused, or is permanent according to [driver.Final].
func Refused(err error) error {
	if errors.Is(err, driver.ErrRefused) || driver.Final(err) {
		return err
	}
	return fmt.Errorf("%w: %w", driver.ErrRefused, err)
}

// AtFirst adds the likely causes to err if the connection was closed. Use it for a server that has
// never responded.
func AtFirst(err error) error {
	if errors.Is(err, io.EOF) || neterr.Dropped(err) {
		return Advise("the connection was closed without a response: if this is a load balancer, none of its servers is up; if it is a proxy that does not support HELLO, connect to Redis directly", err)
	}
	return err
}

// Code returns the code of a Redis error reply, which is its first word. It returns "" for any other
// error.
func Code(err error) string {
	if err == nil {
		return ""
	}
	var sent interface {
		error
		RedisError()
	}
	if !errors.As(err, &sent) {
		return ""
	}
	text := sent.Error()
	if strings.Contains(text, "Error running script") { // if a command fails inside a script, Redis 6 wraps its error in this text
		for _, code := range []string{"-READONLY ", "-OOM ", "-MISCONF ", "-NOREPLICAS ", " WRONGTYPE "} {
			if strings.Contains(text, code) {
				return strings.Trim(code, "- ")
			}
		}
	}
	if strings.Contains(text, "Protocol error: unauthenticated") { // before a login, Redis accepts only short requests
		return "NOAUTH"
	}
	word, _, _ := strings.Cut(text, " ")
	return word
}

// ReadOnly reports whether err is a replica's READONLY error. Nothing was written, so the request
// may be retried.
func ReadOnly(err error) bool { return Code(err) == "READONLY" }

const tooManyClients = "max number of clients"

// MayBeFull reports whether the server may have turned away a connection because of its maxclients. It
// closes that connection at once, so the client does not always get the reply.
func MayBeFull(err error) bool {
	return retry.Disconnected(err) || err != nil && strings.Contains(err.Error(), tooManyClients)
}

// RejectsFlags reports whether a server has refused the script flags. Redis 6 and miniredis take
// them for a syntax error, and Kvrocks and Dragonfly name the flag. The script has not run.
func RejectsFlags(err error) bool {
	if err == nil {
		return false
	}
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	syntaxError := says("ompiling script") && says("'#'")
	return syntaxError || slices.ContainsFunc([]string{
		"symbol near '#'", "allow-oom is not supported", "allow-stale is not supported", "Invalid flag: ",
	}, says)
}
