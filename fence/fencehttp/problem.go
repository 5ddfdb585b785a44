package fencehttp

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// A problem is the JSON body of a response that rejects a request, in the format of RFC 9457.
type problem struct {
	Type     string `json:"type"`
	Title    string `json:"title"`
	Status   int    `json:"status"`
	Detail   string `json:"detail,omitempty"`
	Resource string `json:"resource,omitempty"`
	Token    string `json:"token,omitempty"`
	Highest  string `json:"highest,omitempty"` // for a stale token: the highest token that the resource has seen
	Lock     string `json:"lock,omitempty"`    // for a token of another lock: the lock that protects the resource
}

// The values of problem.Type.
const (
	staleType     = "urn:pawl:problem:stale-token"
	otherLockType = "urn:pawl:problem:other-lock"
	missingType   = "urn:pawl:problem:missing-token"
	malformedType = "urn:pawl:problem:malformed-token"
	guardType     = "urn:pawl:problem:guard-failed"
)

// problemOf returns the response body for a request that failed with err.
func problemOf(err error) problem {
	var stale *fence.StaleError
	var other *fence.OtherLockError
	switch {
	case errors.As(err, &stale):
		return problem{Type: staleType, Title: "The fencing token is stale", Status: http.StatusPreconditionFailed, Detail: err.Error(),
			Resource: stale.Resource, Token: stale.Token.String(), Highest: stale.Highest.String()}
	case errors.As(err, &other):
		return problem{Type: otherLockType, Title: "The fencing token belongs to another lock", Status: http.StatusConflict, Detail: err.Error(),
			Resource: other.Resource, Token: other.Token.String(), Lock: other.Key}
	case errors.Is(err, errMissing):
		return problem{Type: missingType, Title: "A fencing token is required", Status: http.StatusPreconditionRequired, Detail: err.Error()}
	case errors.Is(err, pawl.ErrInvalid):
		return malformed(err)
	}
	// Omit the error's text, which may come from a database, and is not meant for clients.
	return problem{Type: guardType, Title: "The fencing token could not be checked, or the write could not be completed", Status: http.StatusServiceUnavailable}
}

func malformed(err error) problem {
	return problem{Type: malformedType, Title: "The fencing token is malformed", Status: http.StatusBadRequest, Detail: err.Error()}
}

func (p problem) write(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // an error means that the client has disconnected
}

var errTooLong = errors.New("the body is too long")

// Refusal returns a [*fence.StaleError] or a [*fence.OtherLockError] if resp says that the
// server's guard rejected the token. It reads the body only if the status and content type match
// such a rejection, and returns another error if that read fails. For every other response it
// returns nil. That does not mean success: check the status too.
func Refusal(resp *http.Response) error {
	kind, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if err != nil || kind != "application/problem+json" {
		return nil
	}
	if resp.StatusCode != http.StatusPreconditionFailed && resp.StatusCode != http.StatusConflict {
		return nil
	}
	const most = 16 << 20 // a generous limit, because the tokens in the body contain the escaped lock name, which can be long
	body, err := io.ReadAll(io.LimitReader(resp.Body, most))
	resp.Body = replay(body, resp.Body)
	if err != nil || len(body) == most {
		return fmt.Errorf("fencehttp: the request was rejected with %s, and the reason can't be read: %w", resp.Status, cmp.Or(err, errTooLong))
	}
	var p problem
	if json.Unmarshal(body, &p) != nil {
		return nil
	}
	token, err := pawl.ParseToken(p.Token)
	if err != nil {
		return nil
	}
	switch highest, err := pawl.ParseToken(p.Highest); {
	case p.Type == staleType && err == nil:
		return &fence.StaleError{Resource: p.Resource, Token: token, Highest: highest}
	case p.Type == otherLockType && p.Lock != "":
		return &fence.OtherLockError{Resource: p.Resource, Token: token, Key: p.Lock}
	}
	return nil
}
