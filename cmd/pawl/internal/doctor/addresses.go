package doctor

import (
	"context"
	"net"
	"slices"

	"github.com/pawlock/pawl/storeurl"
)

// A HostKind says what a client finds at the hosts of a URL.
type HostKind int

// The kinds of hosts.
const (
	Members HostKind = iota + 1 // each host serves locks itself
	Seeds                       // a host may be a replica, or send the client to another server
)

// An Address is a host of a URL, or one of several IP addresses of its name. Each may lead to another store.
type Address struct {
	Host storeurl.Host // as in the URL
	At   storeurl.Host // the same, unless the name has several addresses
}

// Addresses returns the addresses of all hosts of u.
func (e *Exam) Addresses(ctx context.Context, u *storeurl.URL) (all []Address) {
	lookup := e.Lookup
	if lookup == nil {
		lookup = lookUp
	}
	for _, h := range u.Hosts {
		list := lookup(ctx, h)
		if len(list) < 2 {
			list = []storeurl.Host{h}
		}
		for _, at := range list {
			all = append(all, Address{h, at})
		}
	}
	return all
}

func lookUp(ctx context.Context, h storeurl.Host) (list []storeurl.Host) {
	ctx, cancel := context.WithTimeout(ctx, 5*Patience)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupHost(ctx, h.Name) // a client that dials the name reports the error
	ips = slices.Compact(slices.Sorted(slices.Values(ips)))
	if slices.Equal(ips, []string{"127.0.0.1", "::1"}) {
		return nil // most servers on localhost listen at only one of them
	}
	for _, ip := range ips {
		list = append(list, storeurl.Host{Name: ip, Port: h.Port})
	}
	return list
}

// String returns a for a message.
func (a Address) String() string {
	if a.At == a.Host {
		return a.Host.Addr()
	}
	return a.Host.Addr() + " (" + a.At.Addr() + ")"
}

// Pin returns u with a as its only host. TLS still checks the name.
func (a Address) Pin(u *storeurl.URL, kind HostKind) *storeurl.URL {
	pinned := *u
	pinned.Hosts = []storeurl.Host{a.Host}
	if a.At != a.Host {
		pinned.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if kind == Members || address == a.Host.Addr() { // the client of NATS has looked the name up already
				address = a.At.Addr()
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
	}
	return &pinned
}
