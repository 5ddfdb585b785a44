package serve

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// A Role is how much a user may do. The numbers of roles are no ranking.
type Role int

// The roles.
const (
	None     Role = iota
	Viewer        // sees locks
	Operator      // sees and acquires locks, and asks for or breaks those of others
	Locker        // sees locks, and acquires, renews and releases its own
)

// String returns the name of r in the API.
func (r Role) String() string {
	switch r {
	case Viewer:
		return "viewer"
	case Locker:
		return "locker"
	case Operator:
		return "operator"
	}
	return "none"
}

// includes reports whether r may do all that needed may.
func (r Role) includes(needed Role) bool {
	return r == needed || r == Operator || r == Locker && needed == Viewer
}

// A user has sent a request.
type user struct {
	name     string
	role     Role
	address  string   // of the machine that has sent the request; empty if unknown
	bounded  bool     // to the keys that begin with one of the prefixes
	prefixes []string // sorted, and none begins with another

	singleUse bool // it never sends the id of a lock again after its release
}

// userOf returns who has sent r.
func (h *Handler) userOf(r *http.Request) user {
	u := user{role: Operator, address: addressOf(r), singleUse: r.Header.Get("Pawl-Single-Use") == "true"}
	if h.opts.Authorize != nil {
		u.name, u.role = h.opts.Authorize(r)
		u.name = strings.Clone(u.name) // it may be a part of r, and labels and notices outlast r
	}
	if h.opts.Prefixes == nil || !u.role.includes(Viewer) {
		return u
	}
	for _, prefix := range slices.Sorted(slices.Values(h.opts.Prefixes(u.name))) {
		if n := len(u.prefixes); n == 0 || !strings.HasPrefix(prefix, u.prefixes[n-1]) {
			u.prefixes = append(u.prefixes, prefix)
		}
	}
	u.bounded = !slices.Contains(u.prefixes, "")
	return u
}

// addressOf returns the IP address of the sender of r. That of IPv6 stands in brackets, or its
// end would pass for a process ID.
func addressOf(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	if ip := from.Addr().Unmap(); ip.Is4() {
		return ip.String()
	}
	return "[" + from.Addr().String() + "]"
}

// sees reports whether key is one of those of u.
func (u user) sees(key string) bool {
	return !u.bounded || slices.ContainsFunc(u.prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

var errNotYours = errors.New("you have no permission for this key")

// reach returns an error unless key is one of those of u.
func (u user) reach(key string) error {
	if u.sees(key) {
		return nil
	}
	return fmt.Errorf("%w: use a key that begins with one of %q, or ask for more permissions", errNotYours, u.prefixes)
}

// within returns the prefixes of those keys of u that begin with prefix.
func (u user) within(prefix string) []string {
	if u.sees(prefix) {
		return []string{prefix}
	}
	return slices.DeleteFunc(slices.Clone(u.prefixes), func(own string) bool { return !strings.HasPrefix(own, prefix) })
}

// lacks says that u does not have the role needed.
func (u user) lacks(needed Role) string {
	return fmt.Sprintf("you have the role %v, but this requires the role %v: ask for more permissions", u.role, needed)
}
