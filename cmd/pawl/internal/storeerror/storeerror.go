// Package storeerror sorts the errors of stores, and puts them into words.
package storeerror

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/storehttp"
	"github.com/pawlock/pawl/storeurl"
)

// FirstResponseTimeout is how long the CLI waits for a store's first response.
const FirstResponseTimeout = 6 * time.Second

// Denied reports whether err says that the caller has no permission.
func Denied(err error) bool {
	if err == nil {
		return false
	}
	if errors.Is(err, fs.ErrPermission) {
		return true
	}
	_, ok := denial(err.Error())
	return ok
}

// denial reports whether text is some store's permission error, and returns the advice for it.
func denial(text string) (advice string, ok bool) {
	for _, s := range open.Stores() {
		for words, advice := range s.Denials {
			if strings.Contains(" "+text, " "+words) {
				return advice, true
			}
		}
	}
	return "", false
}

// Outage reports whether err may be temporary: the store is unreachable, or is rejecting requests for
// now.
func Outage(err error) bool {
	lasting := []error{pawl.ErrLost, pawl.ErrHeld, pawl.ErrInvalid, pawl.ErrUnsupported}
	return err != nil && !Denied(err) && !slices.ContainsFunc(lasting, func(kind error) bool { return errors.Is(err, kind) })
}

// Cause probes the servers of u to find a more specific cause for err. It does so only if err is an
// outage or a certificate error. It returns nil if it finds no cause.
func Cause(u *storeurl.URL, err error) error {
	if !Outage(err) && !errors.As(err, new(*tls.CertificateVerificationError)) {
		return nil
	}
	return open.DiagnoseConnection(context.Background(), u, time.Second)
}

// Reason returns only the root cause of a store's error, because the CLI's message already gives the
// context.
func Reason(err error) string {
	var invalid *driver.FieldError
	if errors.As(err, &invalid) {
		return Worded(invalid)
	}
	var outer *pawl.Error
	if errors.As(err, &outer) {
		err = outer.Err
	}
	var network net.Error
	var operation *net.OpError
	var number syscall.Errno
	var advised interface{ Advised() }
	var at string // the server's host, which a Kubernetes or S3 store URL may not show
	if request, ok := errors.AsType[*url.Error](err); ok {
		if u, err := url.Parse(request.URL); err == nil && u.Host != "" {
			at = " (" + u.Host + ")"
		}
	}
	switch {
	case errors.As(err, &advised): // the message includes advice, so keep all of it
	case storehttp.Busy(err):
		busy, _ := errors.AsType[*storehttp.Answer](err)
		return busy.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return "no response in time" + at
	case errors.As(err, &network) && network.Timeout():
		return "i/o timeout" + at
	case errors.As(err, &operation) && errors.As(err, &number):
		return strings.TrimSuffix(number.Error(), ".") + at // Windows writes whole sentences
	// A permission error skips this case, so that the code below can add advice to it.
	case errors.As(err, &operation) && !errors.Is(err, fs.ErrPermission):
		return operation.Err.Error() + at
	}
	text := strings.TrimSuffix(strings.Join(strings.Fields(err.Error()), " "), ".") // join the lines of a multi-line error
	for _, kind := range []error{driver.ErrRefused, driver.ErrUnsupported, fs.ErrPermission} {
		text = strings.TrimPrefix(text, kind.Error()+": ") // the exit code already conveys the kind of error
	}
	if advice, _ := denial(text); advice != "" {
		text += ": " + advice
	}
	return text
}

// WithoutAdvice removes the general advice that [Reason] adds to a denial, for a caller that knows
// the cause.
func WithoutAdvice(text string) string {
	if advice, _ := denial(text); advice != "" {
		return strings.Replace(text, ": "+advice, "", 1)
	}
	return text
}

// Unanswered reports whether err comes from the connection, and not from the store.
func Unanswered(err error) bool {
	var network net.Error
	return errors.As(err, &network) || errors.Is(err, io.EOF)
}

// RefusedByStore reports whether err is a refusal that comes neither from the connection nor from
// a request that was never sent.
func RefusedByStore(err error) bool {
	return errors.Is(err, driver.ErrRefused) && !errors.Is(err, retry.ErrNotSent) && !Unanswered(err)
}

// TimedOut reports whether err says that a request missed its deadline, in the client or in the store.
func TimedOut(err error) bool {
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() {
		return true
	}
	return errors.Is(err, driver.ErrRefused) && strings.Contains(err.Error(), "deadline")
}

// FailureVerb returns the verb for a message about err: "reach", or "use" if the store
// answers, or if the cause is no outage, such as a wrong password.
func FailureVerb(err error) string {
	if RefusedByStore(err) || storehttp.Busy(err) || !Outage(err) {
		return "use"
	}
	return "reach"
}
