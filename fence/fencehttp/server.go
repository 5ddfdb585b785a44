package fencehttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// Options say how a server is guarded. The zero value is sound.
type Options struct {
	// Resource returns the name of the resource that r writes to. If the request names
	// another resource in its field, it is malformed. If several URLs write to the same
	// resource, return the same name for all of them, also with and without a slash at
	// the end. Otherwise a stale request passes on the other URL. An empty name means
	// that there is no such resource, and the request is malformed. Default: the path of
	// the URL.
	Resource func(r *http.Request) string

	// Lock names the lock that protects what r writes to. A token of any other lock is
	// refused with 409, and the guard is not asked. Default: the lock whose token the
	// resource saw first, so that whoever writes first chooses it.
	Lock func(r *http.Request) string

	// Reads has the resource see the token of a GET or HEAD before that is served, if it
	// has the field, as those of a [Transport] do. From then on a late request of an
	// earlier hold is refused, so that what was read stays true until it is written back:
	// see [fence.Raise]. A read is refused then as a write is, also one under the lock of
	// something else. Without a field it is served as ever.
	Reads bool

	// MaxBody bounds what the answer to a guarded request may hold, in bytes: it is
	// kept until the write is completed. An answer that is longer fails the write.
	// Default 16 MiB.
	MaxBody int
}

// Guard returns a handler that serves a request by next, inside the Do of guard,
// if its token is not stale. Requests with a safe method (GET, HEAD, OPTIONS,
// TRACE) write nothing, and go to next unguarded, but see [Options].Reads. The others are answered with a
// problem, as application/problem+json, and not served by next,
//
//   - 412 if the token is stale
//   - 409 if the resource is protected by another lock
//   - 428 if there is no token
//   - 400 if the field is malformed, or names another resource than the request
//   - 503 if the guard has failed
//
// The field is a claim, not a credential. A client that makes up a large number shuts out
// all real holders, so let in only clients that may write: authenticate requests before
// they come here.
//
// The context of the request that next gets carries the token, see
// [pawl.TokenFromContext], for what it guards elsewhere and for requests of its own.
//
// The check and the write are one step if next writes under the context of its request,
// as far as guard can do that. With a fencesql guard those are writes in the transaction
// of the context. With a [fence.Memory] those are all writes, if all writes to the
// resource use guards that share it. Writes elsewhere are not protected, nor writes in
// the background after next has returned.
//
// The guards of fenceredis and fenceetcd must know the write before they compare tokens.
// So they may call next for a stale token. Then nothing that next has queued is sent, and
// its answer is dropped.
//
// The answer of next is sent after the guard has completed the write. If next answers
// with a status of 400 or more, the write has failed. Its changes in a transaction are
// rolled back, and its answer is still sent. If the guard fails after next has answered,
// for example at the commit, the answer is 503. Then it is unknown whether the data was
// written.
//
// Some answers say that next has not carried the request out: 401, 403, 404, 405 and 410,
// and the redirects 301, 307 and 308. Then changes in a transaction are rolled back, and
// the guard forgets the token, see [fence.ErrNotWritten]. So URLs that lead nowhere take
// no memory. With Reads they do: let Resource return "" for them.
//
// Next can't stream, and can't hijack the connection.
//
// A nil opts means the defaults. A nil guard or next panics.
//
// A fence.Memory or a fencefile remembers every resource that was written to, with the name of its
// lock. To limit that memory, set [Options].Lock, and let Resource return one name for many URLs.
func Guard(guard fence.Guard, next http.Handler, opts *Options) http.Handler {
	if guard == nil || next == nil {
		panic("fencehttp: the guard or the handler is nil")
	}
	h := &handler{guard: guard, next: next}
	if opts != nil {
		h.Options = *opts
	}
	if h.MaxBody <= 0 {
		h.MaxBody = 16 << 20
	}
	return h
}

type handler struct {
	guard fence.Guard
	next  http.Handler
	Options
}

// ServeHTTP implements [http.Handler].
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !h.guarded(r) {
		h.next.ServeHTTP(w, r)
		return
	}
	named, token, err := parse(r.Header)
	switch resource := resourceOf(h.Resource, r); {
	case errors.Is(err, errMissing):
		problemOf(err).write(w)
		return
	case err == nil && named != resource:
		err = fmt.Errorf("%s names %q, but the request is for %q", Header, named, resource)
		fallthrough
	case err != nil:
		malformed(err).write(w)
		return
	}
	if h.Lock != nil {
		if key := h.Lock(r); token.Key != key {
			problemOf(&fence.OtherLockError{Resource: named, Token: token, Key: key}).write(w)
			return
		}
	}
	r = r.WithContext(pawl.ContextWithToken(r.Context(), token))
	if reads(r) {
		if err := fence.Raise(r.Context(), h.guard, named); err != nil {
			problemOf(err).write(w)
			return
		}
		h.next.ServeHTTP(w, r)
		return
	}
	var reply *answer
	err = h.guard.Do(r.Context(), named, token, func(ctx context.Context) error {
		reply = &answer{header: make(http.Header), most: h.MaxBody} // anew, if the guard should call twice
		h.next.ServeHTTP(reply, r.WithContext(ctx))
		return reply.failure()
	})
	var failed statusError
	switch {
	case err == nil, errors.As(err, &failed) && failed.answer == reply:
		reply.send(w)
	default:
		problemOf(err).write(w)
	}
}

// guarded reports whether r has to show a token that is not stale.
func (h *handler) guarded(r *http.Request) bool {
	switch {
	case reads(r):
		return h.Reads && len(r.Header.Values(Header)) > 0
	case r.Method == http.MethodOptions, r.Method == http.MethodTrace:
		return false
	}
	return true
}

func reads(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// An answer is what a handler has answered, until it is sent.
type answer struct {
	header http.Header
	status int // 0 until it is known
	sent   http.Header
	body   bytes.Buffer
	most   int
	cut    bool
}

// Header implements [http.ResponseWriter].
func (a *answer) Header() http.Header { return a.header }

// WriteHeader implements [http.ResponseWriter].
func (a *answer) WriteHeader(status int) {
	if a.status != 0 || status < 200 { // no news before the end
		return
	}
	a.status, a.sent = status, a.header.Clone() // later changes are too late, as always
}

// Write implements [http.ResponseWriter].
func (a *answer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	if a.body.Len()+len(p) > a.most {
		a.cut = true
		return 0, fmt.Errorf("fencehttp: the response exceeds %d bytes: see Options.MaxBody", a.most)
	}
	return a.body.Write(p)
}

// failure returns the error that the write of a guard has to return.
func (a *answer) failure() error {
	a.WriteHeader(http.StatusOK)
	switch {
	case a.cut:
		return fmt.Errorf("fencehttp: the response exceeds %d bytes", a.most)
	case a.status >= 400 || a.untouched():
		return statusError{a}
	}
	return nil
}

// untouched reports whether the status says that the request was not carried out.
func (a *answer) untouched() bool {
	switch a.status {
	case http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusPermanentRedirect,
		http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusGone:
		return true
	}
	return false
}

func (a *answer) send(w http.ResponseWriter) {
	maps.Copy(w.Header(), a.sent)
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body.Bytes()) // a client that has gone needs no answer
}

// A statusError fails the write of a handler that has answered with an error.
type statusError struct{ answer *answer }

// Error implements the error interface.
func (e statusError) Error() string {
	return fmt.Sprintf("fencehttp: the handler responded with status %d", e.answer.status)
}

// Is makes errors.Is(e, fence.ErrNotWritten) hold if nothing was.
func (e statusError) Is(target error) bool {
	return target == fence.ErrNotWritten && e.answer.untouched()
}

// replay returns a body that reads read, and then what is left of body.
func replay(read []byte, body io.ReadCloser) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(read), body), body}
}
