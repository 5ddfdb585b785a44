package opening

import (
	"slices"

	"github.com/pawlock/pawl/storeurl"
)

// SeveralHosts reports whether u lists two different hosts.
func SeveralHosts(u *storeurl.URL) bool {
	return slices.ContainsFunc(u.Hosts, func(h storeurl.Host) bool { return h != u.Hosts[0] })
}
