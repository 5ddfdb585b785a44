package kubename

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pawlock/pawl/internal/storehttp"
)

// Permitted returns the resourceNames to which verb is limited. It returns nil if the user has the
// verb for all Leases or for none, and if the server does not tell. The review stores nothing.
func Permitted(ctx context.Context, c *storehttp.Client, server, namespace, verb string) (names []string) {
	if deadline, ok := ctx.Deadline(); ok { // the caller must still have time to tell the denial
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	a, err := c.Do(ctx, storehttp.Request{
		Method: http.MethodPost, URL: server + "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", Header: http.Header{"Content-Type": {"application/json"}},
		Body: fmt.Appendf(nil, `{"apiVersion":"authorization.k8s.io/v1","kind":"SelfSubjectRulesReview","spec":{"namespace":%q}}`, namespace),
	})
	var review struct {
		Status struct {
			ResourceRules []struct{ Verbs, APIGroups, Resources, ResourceNames []string }
		}
	}
	if err != nil || json.Unmarshal(a.Body, &review) != nil {
		return nil
	}
	has := func(list []string, s string) bool { return slices.Contains(list, s) || slices.Contains(list, "*") }
	for _, r := range review.Status.ResourceRules {
		if has(r.Verbs, verb) && has(r.APIGroups, "coordination.k8s.io") && has(r.Resources, "leases") {
			if len(r.ResourceNames) == 0 {
				return nil
			}
			names = append(names, r.ResourceNames...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
