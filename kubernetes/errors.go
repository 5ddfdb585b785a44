package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/kubename"
	"github.com/pawlock/pawl/internal/storehttp"
)

// A status is the body of a Kubernetes error response.
type status struct {
	Message, Reason string
	Metadata        struct{ Continue string }
	Details         struct {
		Kind   string
		Causes []cause
	}
}

type cause struct{ Reason string }

// statusOf decodes the body of the error response a. It returns the zero status if the response is not
// from Kubernetes.
func statusOf(a *storehttp.Answer) status {
	var s status
	if json.Unmarshal(a.Body, &s) != nil {
		return status{}
	}
	return s
}

// notFound reports whether the API server says that an object of the given kind does not exist. A 404
// from a proxy must not count, or every key would look free.
func notFound(a *storehttp.Answer, kind string) bool {
	return a.Status == http.StatusNotFound && statusOf(a).Details.Kind == kind
}

// lostRace reports whether a write failed because the Lease has another version, or no longer exists.
func lostRace(a *storehttp.Answer) bool {
	conflicts := a.Status == http.StatusConflict && statusOf(a).Reason != ""
	return conflicts || notFound(a, "leases")
}

// failure converts an error response to an error with advice. verb is the request's Kubernetes verb,
// such as "patch".
func (c *api) failure(a *storehttp.Answer, verb string) error {
	s := statusOf(a)
	message := fmt.Sprintf("%.500s", strings.Join(strings.Fields(s.Message), " "))
	switch {
	case notFound(a, "namespaces"):
		return fmt.Errorf("%w: %w: the namespace %s does not exist: check its name and your cluster, or run kubectl create namespace %[3]s",
			driver.ErrRefused, driver.ErrUnsupported, c.namespace)
	case slices.Contains(s.Details.Causes, cause{"NamespaceTerminating"}):
		return fmt.Errorf("%w: %w: the namespace %s is being deleted: use another namespace", driver.ErrRefused, driver.ErrUnsupported, c.namespace)
	case a.Status == http.StatusUnauthorized:
		return fmt.Errorf("%w: %w: the API server rejected the credentials: check whether kubectl can log in", driver.ErrRefused, fs.ErrPermission)
	case a.Status == http.StatusForbidden && strings.Contains(message, " quota"):
		return fmt.Errorf("%w: the server responded: %s: raise the ResourceQuota, or use fewer keys", driver.ErrRefused, message)
	case a.Status == http.StatusForbidden && strings.Contains(message, " cannot "+verb+" "):
		return fmt.Errorf("%w: %w: the verb %s is missing: %s. Add the verb to the user's Role, and check that the namespace exists",
			driver.ErrRefused, fs.ErrPermission, verb, message)
	case a.Status/100 == 4 && (strings.Contains(message, "denied the request") || strings.Contains(message, "denied request")):
		return fmt.Errorf("%w: %w: cannot %s a Lease: %s. Ask for an exception to that cluster policy", driver.ErrRefused, fs.ErrPermission, verb, message)
	case message == "":
		return fmt.Errorf("cannot %s a Lease: %w", verb, a)
	}
	return answerError{fmt.Sprintf("cannot %s a Lease: the server returned %d: %s", verb, a.Status, message), a}
}

// blameNames returns err, which explains the answer to verb, unless the Role has that verb for other
// Leases than name. The server uses the same words for both.
func (c *api) blameNames(ctx context.Context, a *storehttp.Answer, verb, name string, err error) error {
	if a.Status != http.StatusForbidden || !strings.Contains(statusOf(a).Message, " cannot "+verb+" ") {
		return err
	}
	switch names := kubename.Permitted(ctx, c.lists, c.server, c.namespace, verb); {
	case names != nil && verb == "create":
		return fmt.Errorf("%w: %w: the user's Role has resourceNames for create, which Kubernetes never matches: give create a rule without resourceNames", driver.ErrRefused, fs.ErrPermission)
	case names != nil && !slices.Contains(names, name):
		return fmt.Errorf("%w: %w: the resourceNames of the user's Role allow %s only for %q: add %s to them, or use another key",
			driver.ErrRefused, fs.ErrPermission, verb, names, name)
	}
	return err
}

// An answerError wraps an HTTP error response to give it a shorter message. With errors.Is, it matches
// the same errors as the response does.
type answerError struct {
	text   string
	answer *storehttp.Answer
}

// Error implements the error interface.
func (e answerError) Error() string { return e.text }

// Unwrap returns the API server's response, which is itself an error.
func (e answerError) Unwrap() error { return e.answer }

// notKubernetes returns the error for a successful response whose body is not what Kubernetes sends.
// It does not wrap driver.ErrRefused, so the outcome of a write counts as unknown.
func notKubernetes(a *storehttp.Answer) error {
	return errors.New(a.Error() + ", which is not a Kubernetes response: check the address of the API server")
}
