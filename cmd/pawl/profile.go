package main

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/storeurl"
)

// refuseOverriddenProfile fails if PAWL_URL or the per-user file has replaced the profile's store. Either
// store may be the one in which the other clients hold the lock.
func (p *program) refuseOverriddenProfile(target *storeurl.URL, from string) error {
	profile := p.selectedProfile
	// The Python and Node packages pass their argument in PAWL_URL, and may inherit a PAWL_PROFILE.
	bothInEnvironment := from == "PAWL_URL" && p.profile == ""
	if len(profile.URL) == 0 || p.wasTyped("url") || bothInEnvironment {
		return nil
	}
	// pawl check may use the store of the enclosing run instead of the configured one.
	meant, configured := joinedURL(profile.URL), joinedURL(p.values["url"].text)
	if sameLocks(meant, target) || sameLocks(meant, configured) {
		return nil
	}
	selector, advice := "--profile ", "unset PAWL_URL"
	if p.profile == "" {
		selector = "PAWL_PROFILE="
	}
	if from != "PAWL_URL" { // removing the file's url would move the user's other jobs to another store
		advice = "add its url to that file, under [profile." + plain.Text(profile.Name) + "]"
	}
	return fail(exitConfig, "%s names %s, but %s%s names %s; to use the profile's store, %s, and to use the other one, pass it with --url",
		from, target, selector, plain.Shell(profile.Name), cmp.Or(storeName(profile.URL), "a url that is invalid"), advice)
}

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
