// Package serve makes the locks of a store reachable by HTTP. Programs in any language can
// acquire them, and so can Terraform, OpenTofu and machines that reboot one at a time. A
// page shows people who holds what.
//
//	h, err := serve.New(goredis.New(rdb), nil)
//	http.ListenAndServe("localhost:8080", h)
//
// A [Handler] keeps no locks of its own. Several servers on the same store answer alike,
// and if one of them is killed, no lock is lost.
//
// To mount it under a prefix, use [http.StripPrefix]. All links of the page are relative,
// so it works behind a proxy too:
//
//	mux.Handle("/locks/", http.StripPrefix("/locks", h))
//
// # The API
//
// Requests and answers are JSON, and no path has the name of a lock in it, so that nothing
// needs escaping. The file openapi.yaml describes each field; the server has it at
// /openapi.yaml.
//
//	POST /v1/acquire        {"key","ttl_ms","wait_ms","label","id"}, and "slots" with "weight", or "shared", or "every_ms"
//	                        200 {"key","token","left_ms","waited_ms","handle"}
//	                        423 {"error","holders":[CLAIM],"place","handle"}
//	POST /v1/withdraw       as /v1/acquire, with "id"  200 {}: undoes that request
//	POST /v1/renew          {"handle"}                 200 {"left_ms","notice"}
//	                                                   410 {"error","reason","notice"}
//	POST /v1/release        {"handle","retry"}         200 {}, or 410 as above and with "repeated"
//	POST /v1/ask            {"key","why"}              200 {}: asks the holders to release
//	POST /v1/force-release  {"key","holder","why"}     200 {}, 409 if the holder has changed
//	GET  /v1/locks?prefix=  {"locks":[CLAIM],"more","age_ms"}
//	GET  /v1/lock?key=      {"key","holders":[CLAIM],"waiters":[CLAIM],"waiting","last_token","notices":[NOTICE]}
//	GET  /v1/events?prefix= a stream of server-sent events: the answer of /v1/locks, again whenever it has changed.
//	                        In between, events named same say that it has not
//	GET  /v1/store          {"store","url","fencing","fair","durable","user","role","prefixes","since_ms","lost":[EVENT],"forced":[EVENT]}
//	GET  /healthz, /readyz  200 {} without a login; the second has 503 while the store is down
//
//	LOCK, UNLOCK /terraform/{name}        for the backend "http" of Terraform and OpenTofu
//	POST /v1/pre-reboot, /v1/steady-state  FleetLock, for machines that reboot one at a time
//
//	CLAIM   {"key","holder","label","token","left_ms","age_ms","ttl_ms","shared","foreign","waiting","next","kind","slots","weight"}
//	NOTICE  {"force","by","why","at"}
//	EVENT   {"key","holder","reason","by","why","ago_ms"}
//
// Every error is {"error"}, a text that says what happened and what to do. A duration of -1
// means that it never ends, or is unknown.
package serve

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/gate"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// Options configure a [Handler]. The zero value of each field means its default.
type Options struct {
	// Authorize says who sent a request, and how much they may do. By default everybody is
	// an Operator, and the server answers only requests for localhost and loopback addresses.
	// It is asked again while a stream of events lasts.
	Authorize func(*http.Request) (user string, role Role)

	// Prefixes returns how the keys of a user begin. The user neither sees nor changes other
	// keys. The prefix "" stands for all keys, and only users who have it get the Metrics. A user
	// without prefixes has no keys. By default all users have all keys.
	Prefixes func(user string) []string

	// Hosts are the names under which browsers reach the server, without ports. Requests for
	// other names are refused: a foreign page could have pointed its own name at this server.
	// By default any name will do if Authorize is set. Names of this machine always do.
	Hosts []string

	// StoreURL names the store on the page, and in /v1/store. All users see it, so leave out
	// the password. By default the page names only the kind of store.
	StoreURL string

	// Explain puts an error of the store into words for the caller. By default only the Log has
	// the error, because it may name addresses and users of the store.
	Explain func(error) string

	// ConcurrentAttempts is how many attempts to acquire the server has under way in the store,
	// as in [pawl.Options].
	ConcurrentAttempts int

	Metrics  http.Handler // served at /metrics. By default there is nothing
	Log      *slog.Logger // hears of failures of the store, refused logins, losses and forced releases; at the level Debug also of grants and releases. Default [slog.Default]
	Observer Observer     // for metrics
}

// A Handler answers requests for the locks of one store.
type Handler struct {
	backend  driver.Backend // for requests of holders
	allowed  retry.Rights
	workers  workers.Workers // make the requests to the backend
	changes  workers.Workers // likewise for acquires and releases: see change
	limit    *attempts.Limit // nil without a limit
	places   places
	traits   driver.Traits
	client   *pawl.Client // for all others
	opts     Options
	routes   map[string]route
	origins  *http.CrossOriginProtection
	scan     scan
	seen     seen
	releases releases
	ready    readiness
	searches searches
	streams  atomic.Int64
	waiters  atomic.Int64
	turns    chan struct{} // has an element for each long list that is being sent

	withdrawals attempts.Withdrawals
	contenders  gate.Gate // see maxContenders

	closed context.Context // ends when Close is called
	close  context.CancelFunc
}

// A route is an exact path, or a folder.
type route struct {
	method string // empty for any
	role   Role
	serve  func(http.ResponseWriter, *http.Request, user)
}

// New returns a handler for the locks of b. It does no I/O, so a store that is down shows
// only in the answers. The error names an option that can't be used.
func New(b driver.Backend, o *Options) (*Handler, error) {
	if o == nil {
		o = new(Options)
	}
	client, err := pawl.New(b, &pawl.Options{ConcurrentAttempts: o.ConcurrentAttempts})
	if err != nil {
		return nil, err
	}
	h := &Handler{backend: resendingBackend{b}, traits: b.Traits(), client: client, opts: *o, origins: http.NewCrossOriginProtection()}
	h.opts.Log = cmp.Or(o.Log, slog.Default())
	for _, host := range o.Hosts {
		// A proxy may have changed the Host that browsers compare their origin with.
		for _, scheme := range []string{"http://", "https://"} {
			if err := h.origins.AddTrustedOrigin(scheme + host); err != nil {
				return nil, &driver.FieldError{Field: "Hosts", Why: "has an entry that is not a host name: " + err.Error()}
			}
		}
	}
	h.closed, h.close = context.WithCancel(context.Background())
	h.changes.Punctual = h.traits.Punctual
	h.limit = attempts.New(h.traits, o.ConcurrentAttempts, h.closed.Done())
	h.withdrawals = attempts.NewWithdrawals(h.traits, h.closed.Done())
	h.places.byID = map[string]*time.Timer{}
	h.seen.since = time.Now()
	h.turns = make(chan struct{}, maxTurns)
	h.scan.init(h)
	h.searches.scans = map[string]*scan{}
	h.routes = map[string]route{
		"/":                 {http.MethodGet, Viewer, h.page},
		"/openapi.yaml":     {http.MethodGet, Viewer, h.openAPI},
		"/metrics":          {http.MethodGet, Viewer, h.metrics},
		"/v1/acquire":       {http.MethodPost, Locker, post(h, h.acquire)},
		"/v1/withdraw":      {http.MethodPost, Locker, post(h, h.giveUp)},
		"/v1/renew":         {http.MethodPost, Locker, post(h, h.renew)},
		"/v1/release":       {http.MethodPost, Locker, post(h, h.release)},
		"/v1/ask":           {http.MethodPost, Operator, post(h, h.ask)},
		"/v1/force-release": {http.MethodPost, Operator, post(h, h.forceRelease)},
		"/v1/locks":         {http.MethodGet, Viewer, h.list},
		"/v1/lock":          {http.MethodGet, Viewer, h.inspect},
		"/v1/events":        {http.MethodGet, Viewer, h.events},
		"/v1/store":         {http.MethodGet, Viewer, h.store},
		"/v1/pre-reboot":    {http.MethodPost, Locker, h.fleet(h.preReboot)},
		"/v1/steady-state":  {http.MethodPost, Locker, h.fleet(h.steadyState)},
	}
	return h, nil
}

// Close ends the streams, the waits and the scan. Requests that come later get the status
// 503. It does not close the backend, and releases no lock.
func (h *Handler) Close() error {
	h.close()
	return h.client.Close()
}

// ServeHTTP implements [http.Handler].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cache-Control", "no-store")
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(maxWait + patience))
	switch {
	case h.closed.Err() != nil:
		refuse(w, r, http.StatusServiceUnavailable, "this server is stopping: use another server, or try again")
		return
	case r.URL.Path == "/healthz", r.URL.Path == "/readyz":
		h.probe(w, r)
		return
	case !h.knows(r.Host):
		refuse(w, r, http.StatusForbidden, "this server does not accept the requested host name. Allow it when you start the server: pawl serve --hosts")
		return
	case h.origins.Check(r) != nil:
		refuse(w, r, http.StatusForbidden, "this is a cross-origin request from another site. If you use a proxy, configure it to forward the Host header")
		return
	}
	u := h.userOf(r)
	if !u.role.includes(Viewer) {
		if r.Header.Get("Authorization") != "" || u.name != "" { // browsers first ask without
			h.opts.Log.Warn("login refused", "user", u.name, "from", r.RemoteAddr)
		}
		header.Set("WWW-Authenticate", `Basic realm="pawl", charset="UTF-8"`)
		refuse(w, r, http.StatusUnauthorized, "the credentials are missing or wrong: send a user name and password, or a token")
		return
	}
	to, ok := h.route(r.URL.Path)
	switch {
	case !ok:
		fail(w, http.StatusNotFound, "there is nothing at this path: see /openapi.yaml")
	case to.method != "" && to.method != r.Method && !(to.method == http.MethodGet && r.Method == http.MethodHead):
		header.Set("Allow", to.method)
		refuse(w, r, http.StatusMethodNotAllowed, "this path accepts only "+to.method)
	case !u.role.includes(to.role):
		refuse(w, r, http.StatusForbidden, u.lacks(to.role))
	default:
		to.serve(w, r, u)
	}
}

// refuse answers that r is not allowed. Clients of FleetLock read kind and value.
func refuse(w http.ResponseWriter, r *http.Request, status int, text string) {
	if r.URL.Path != "/v1/pre-reboot" && r.URL.Path != "/v1/steady-state" {
		fail(w, status, text)
		return
	}
	send(w, answer{status, struct {
		problem
		fleetError
	}{problem{Error: text}, fleetError{kindOfStatus(status), text}}})
}

func (h *Handler) route(path string) (route, bool) {
	switch {
	case strings.HasPrefix(path, "/assets/"):
		return route{http.MethodGet, Viewer, h.asset}, true
	case strings.HasPrefix(path, terraformPath):
		return route{"", Locker, h.terraform}, true
	}
	to, ok := h.routes[path]
	return to, ok
}

// knows reports whether the server answers for host, which may have a port. If anybody may
// do anything, only loopback names will do. A page from elsewhere can let its own name
// resolve to this server, and then the browser takes both for the same site.
func (h *Handler) knows(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	ip := net.ParseIP(host)
	switch {
	case host == "localhost", strings.HasSuffix(host, ".localhost"), ip != nil && ip.IsLoopback():
		return true
	case len(h.opts.Hosts) > 0:
		return slices.ContainsFunc(h.opts.Hosts, func(name string) bool { return strings.EqualFold(name, host) })
	}
	return h.opts.Authorize != nil
}
