package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/retry"
)

// A problem is the body of an error response.
type problem struct {
	Code     string `json:"code"`
	Error    string `json:"error"`
	Summary  string `json:"summary,omitempty"`   // Error without its advice on retrying, for a client that retries by itself
	Starting bool   `json:"starting,omitempty"`  // the store will recover without intervention
	Paused   int64  `json:"paused_ms,omitempty"` // how long its default quarantine may still last

	Field      string `json:"field,omitempty"`          // the invalid field of the request
	RetryAfter int64  `json:"retry_after_ms,omitempty"` // how long a pause of any kind may still last

	PauseReason driver.PauseReason `json:"pause_reason,omitempty"`
	Pause       *shownDelay        `json:"pause,omitempty"`
}

// These codes say more than the status does. openapi.yaml lists all.
const (
	codeStopping = "stopping" // the server is stopping, and nothing was done
	codeNotDone  = "not_done" // nothing was done, and a retry may succeed
	codeDenied   = "denied"   // the store does not permit the request to this server
	codeFailed   = "failed"   // the outcome is unknown

	codeNoticeLimit = "notice_limit" // too many holders have not heard an earlier release request
)

// codeOf returns the usual code of an error with this status.
func codeOf(status int) string {
	switch status {
	case http.StatusUnauthorized:
		return "unauthorized"
	case http.StatusForbidden:
		return "forbidden"
	case http.StatusNotFound:
		return "not_found"
	case http.StatusConflict:
		return "holder_changed"
	case http.StatusGone:
		return "lost"
	case http.StatusLocked:
		return "held"
	case http.StatusNotImplemented:
		return "unsupported"
	}
	if status < http.StatusInternalServerError {
		return "invalid"
	}
	return codeFailed
}

func problemOf(status int, text string) problem { return problem{Code: codeOf(status), Error: text} }

func failure(status int, text string) answer { return answer{status, problemOf(status, text)} }

func fail(w http.ResponseWriter, status int, text string) { send(w, failure(status, text)) }

// notDone returns the response to a request that had no effect, for the reason in text.
func notDone(status int, text string) answer {
	text += ", and nothing was done"
	return answer{status, problem{Code: codeNotDone, Error: text + ". Try again", Summary: text}}
}

// unreadable returns the response to a request whose body could not be read or decoded.
func unreadable(err error) answer {
	if errors.Is(err, errIncomplete) {
		return answer{statusOf(err), problem{Code: codeNotDone, Error: err.Error()}}
	}
	return failure(statusOf(err), err.Error())
}

// An explainer turns the errors of a store into responses, and logs them.
type explainer struct {
	store   string // the store's name
	log     *slog.Logger
	explain func(error) string // Options.Explain
}

// storeFailed converts err to an error response. The last argument is advice for the caller, which
// is added if the operation's outcome is unknown. The response omits the text of a store error,
// which may contain addresses and user names. That text goes to the log, and to Options.Explain.
func (e *explainer) storeFailed(op, key string, err error, unknown string) answer {
	what := op
	if key != "" {
		what = fmt.Sprintf("%s %q", op, key)
	}
	var field *driver.FieldError
	switch {
	case errors.As(err, &field):
		return answer{http.StatusBadRequest, problem{Code: codeOf(http.StatusBadRequest), Error: field.Error(), Field: field.Field}}
	case errors.Is(err, errNotYours):
		return failure(http.StatusForbidden, what+": "+err.Error())
	case errors.Is(err, driver.ErrUnsupported):
		return failure(http.StatusNotImplemented, fmt.Sprintf("%s: the store %s does not support that%s", what, e.store, e.cause(err)))
	case errors.Is(err, attempts.ErrNoTurn):
		// The limit on concurrent attempts rejected the request before it reached the store. Don't
		// log that: if the store is failing, the attempts that did reach it are logged.
		return notDone(http.StatusServiceUnavailable, fmt.Sprintf("%s: this server has more acquires in flight than the store %s can handle in time", what, e.store))
	}
	e.log.Warn("the store has failed", "op", op, "key", key, "store", e.store, "error", err)
	store, cause := what+": the store "+e.store, e.cause(err)

	failed := func(status int, text string) answer {
		p := problem{Code: codeFailed, Error: text + ". " + unknown, Summary: text}
		switch {
		case unknown == notSent:
			p.Code, p.Summary = codeNotDone, text+". The release was not sent"
		case op == "acquire":
			p.Summary += ": the lock may have been granted"
		}
		return answer{status, p}
	}
	refused := notDone
	if errors.As(err, new(refusedRetry)) {
		refused = failed
	}
	pause, paused := errors.AsType[*driver.Pause](err)

	switch {
	case errors.Is(err, fs.ErrPermission) && retry.SecondError(err) != nil: // the retry was denied, but the original request may have taken effect
		return failed(http.StatusBadGateway, store+" closed the connection, and denied the retry"+cause)
	case errors.Is(err, fs.ErrPermission):
		return answer{http.StatusBadGateway, problem{Code: codeDenied, Error: store + " does not permit it to this server" + cmp.Or(cause, ", whose log says more")}}
	case paused && errors.Is(err, driver.ErrRefused):
		p := refused(http.StatusServiceUnavailable, store+" is "+pause.Error()).body.(problem)
		p.Starting, p.Paused = retry.Ends(err), retry.PauseLeft(err).Milliseconds()
		p.RetryAfter = pause.Left.Milliseconds()
		p.PauseReason = cmp.Or(pause.Reason, driver.PauseExplicit)
		return answer{http.StatusServiceUnavailable, p}
	case retry.Ends(err) && errors.Is(err, driver.ErrRefused):
		p := refused(http.StatusServiceUnavailable, store+" is not ready yet"+cause).body.(problem)
		p.Starting = true
		return answer{http.StatusServiceUnavailable, p}
	case errors.Is(err, driver.ErrRefused), errors.Is(err, driver.ErrClosed):
		return refused(http.StatusServiceUnavailable, store+" is unavailable"+cause)
	case errors.Is(err, context.DeadlineExceeded):
		return failed(http.StatusGatewayTimeout, store+" did not answer in time"+cause)
	}
	return failed(http.StatusBadGateway, store+" has failed"+cause)
}

// A refusedRetry is the refusal of an attempt that follows one which may have left the claim in the store.
type refusedRetry struct{ error }

// Unwrap returns the refusal, for errors.Is.
func (e refusedRetry) Unwrap() error { return e.error }

// cause returns the text of Options.Explain for err, in parentheses, or "" if that option is not
// set.
func (e *explainer) cause(err error) string {
	if e.explain == nil {
		return ""
	}
	return " (" + e.explain(err) + ")"
}
