// Package fencehttp carries fencing tokens over HTTP. On the client, [Transport] puts the token
// from a request's context into a header. On the server, the [Guard] middleware checks it.
//
//	POST /invoices/42 HTTP/1.1
//	Fencing-Token: /invoices/42 invoices:x:1795961589956265
//
// A request with a stale token is rejected with status 412.
package fencehttp

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// Header is the name of the HTTP header that carries the token. Its value is the resource name, a
// space, and the token. In both parts, percent signs, commas and all bytes other than visible
// ASCII are escaped as %XX.
const Header = "Fencing-Token"

// writtenHeader marks a 302 response as the result of a write that the guard has accepted, unlike a
// proxy's redirect to a login page.
const writtenHeader = "Fencing-Written"

// Set sets the Fencing-Token header in h for the given resource and token.
func Set(h http.Header, resource string, token pawl.Token) {
	h.Set(Header, escape(resource)+" "+escape(token.String()))
}

// errMissing is the error for a request without a Fencing-Token header.
var errMissing = errors.New("the request has no " + Header + " header")

// parse returns the resource and the token from the Fencing-Token header in h, which must appear
// exactly once.
func parse(h http.Header) (resource string, token pawl.Token, err error) {
	values := h.Values(Header)
	switch len(values) {
	case 0:
		return "", token, errMissing
	case 1:
	default:
		return "", token, fmt.Errorf("the request has %d %s headers: send only one", len(values), Header)
	}
	first, second, found := strings.Cut(strings.Trim(values[0], " \t"), " ")
	if !found {
		return "", token, fmt.Errorf("%s: %q has no space between the resource and the token", Header, values[0])
	}
	if resource, err = unescape(first); err != nil {
		return "", token, fmt.Errorf("%s: invalid resource: %w", Header, err)
	}
	text, err := unescape(second)
	if err != nil {
		return "", token, fmt.Errorf("%s: invalid token: %w", Header, err)
	}
	if token, err = pawl.ParseToken(text); err != nil {
		return "", token, fmt.Errorf("%s: %w", Header, err)
	}
	return resource, token, fence.Validate(resource, token)
}

func escape(s string) string {
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c >= 0x7f || c == '%' || c == ',' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// unescape is the inverse of escape. It rejects a byte that escape would have escaped, but accepts
// one that was escaped unnecessarily.
func unescape(s string) (string, error) {
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c >= 0x7f || c == ',' {
			return "", fmt.Errorf("%q has a byte that must be escaped", s)
		}
	}
	return url.PathUnescape(s)
}
