package fencehttp

import (
	"fmt"
	"net/http"

	"github.com/pawlock/pawl"
)

// A Transport adds the Fencing-Token header to each request. It takes the token from the
// request's context, which carries one if it derives from a lease's context:
//
//	client := &http.Client{Transport: &fencehttp.Transport{}}
//	err := lock.Do(ctx, func(ctx context.Context, _ *pawl.Lease) error {
//		req, err := http.NewRequestWithContext(ctx, "PUT", "https://example.com/invoices/42", body)
//		...
//		resp, err := client.Do(req)
//		...
//		defer resp.Body.Close()
//		if err := fencehttp.Refusal(resp); err != nil {
//			return err // a *fence.StaleError if the lock was lost
//		}
//		if resp.StatusCode >= 300 {
//			return errors.New(resp.Status) // Refusal does not report other failures
//		}
//		return nil
//	})
//
// A request is sent unchanged if its context carries no token, or if it already has the header.
// The server decides whether to accept it. The zero Transport is ready for use.
//
// After some redirects, an [http.Client] repeats a write as a GET, whose 200 would look like a
// successful write. The Transport returns an error for that GET, unless the redirect says that the write
// has happened: a 303, or a 302 from a handler behind [Guard].
type Transport struct {
	// Resource returns the name of the resource that r writes to. It must agree with the server's
	// [Options].Resource. Default: the URL's path.
	Resource func(r *http.Request) string

	// Base sends the requests. Default [http.DefaultTransport].
	Base http.RoundTripper
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	if err := refuseDroppedWrite(r); err != nil {
		return nil, err
	}
	token, ok := pawl.TokenFromContext(r.Context())
	if !ok || r.Header.Get(Header) != "" {
		return base.RoundTrip(r)
	}
	own := r.Clone(r.Context()) // a RoundTripper must not modify the caller's request
	if own.Header == nil {
		own.Header = make(http.Header)
	}
	Set(own.Header, resourceOf(t.Resource, r), token)
	return base.RoundTrip(own)
}

// refuseDroppedWrite returns an error if a redirect has made r, a read, out of a fenced write that may
// not have happened.
func refuseDroppedWrite(r *http.Request) error {
	redirect := r.Response
	if redirect == nil || redirect.Request == nil || !reads(r) {
		return nil
	}
	before := redirect.Request
	fencedWrite := !reads(before) && before.Header.Get(Header) != ""
	written := redirect.StatusCode == http.StatusSeeOther || redirect.Header.Get(writtenHeader) != ""
	if !fencedWrite || written {
		return nil
	}
	if r.Body != nil {
		r.Body.Close() // a RoundTripper must, even after an error
	}
	return fmt.Errorf("fencehttp: status %d has turned a fenced %s into a %s, so the write may not have happened: send it to the final URL",
		redirect.StatusCode, before.Method, r.Method)
}

// resourceOf returns the name of the resource that r writes to: the result of the function name, or
// the URL's path if name is nil.
func resourceOf(name func(*http.Request) string, r *http.Request) string {
	if name == nil {
		return r.URL.Path
	}
	return name(r)
}
