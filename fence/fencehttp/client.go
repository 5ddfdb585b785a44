package fencehttp

import (
	"net/http"

	"github.com/pawlock/pawl"
)

// A Transport adds the Fencing-Token header to each request. It takes the token from the
// request's context, which carries one if it derives from a lease's context:
//
//	client := &http.Client{
//		Transport: &fencehttp.Transport{},
//		// A redirect can turn the PUT into a GET, whose 200 would look like a write.
//		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
//	}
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

// resourceOf returns the name of the resource that r writes to: the result of the function name, or
// the URL's path if name is nil.
func resourceOf(name func(*http.Request) string, r *http.Request) string {
	if name == nil {
		return r.URL.Path
	}
	return name(r)
}
