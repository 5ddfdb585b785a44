package main

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/storeurl"
)

// sameLocks reports whether a and b differ at most in how a client connects. A nil URL names no locks.
func sameLocks(a, b *storeurl.URL) bool {
	return a != nil && b != nil && lockLocation(*a) == lockLocation(*b)
}

// tuningParameter matches the URL parameters that neither select the locks nor protect them, as a
// quarantine does. Any other parameter counts as a difference, so a new one can't hide a conflict.
const tuningParameter = `(?i)timeout|^(pool_|conn_|ssl|tls)|_conns$|` +
	`^(client_name|application_name|protocol|retention|session|tick|replicas|addressing|channel_binding|default_query_exec_mode|target_session_attrs)$`

// lockLocation returns u without TLS and tuning, and with its hosts and parameters in a fixed order.
func lockLocation(u storeurl.URL) string {
	tuning := regexp.MustCompile(tuningParameter)
	u.Scheme, u.TLS = u.Kind().Name, storeurl.TLS{}
	u.Hosts = slices.SortedFunc(slices.Values(u.Hosts), func(a, b storeurl.Host) int { return strings.Compare(a.String(), b.String()) })
	u.Query = slices.SortedFunc(slices.Values(u.Query), func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	u.Query = slices.DeleteFunc(u.Query, func(q [2]string) bool { return tuning.MatchString(q[0]) })
	if u.Get("prefix") == redis.DefaultPrefix {
		u.Set("prefix", "")
	}
	if u.Kind().Local {
		u.RawPath = strings.TrimRight(u.RawPath, "/")
	}
	return u.String()
}
