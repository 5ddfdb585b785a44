package sqlcheck

import (
	"context"
	"errors"
)

// ErrTwoServers says that the hosts of a URL have led to two servers that take writes.
var ErrTwoServers = errors.New("the URL names two different servers that take writes")

type hostsKey struct{}

// WithEveryHost returns a context with which a new connection waits longer for the other hosts
// of its URL. If it succeeds, unheard has the hosts that have not told whether they take writes.
func WithEveryHost(ctx context.Context, unheard *[]string) context.Context {
	return context.WithValue(ctx, hostsKey{}, unheard)
}

// Unheard returns the list that was given to [WithEveryHost], or nil.
func Unheard(ctx context.Context) *[]string {
	unheard, _ := ctx.Value(hostsKey{}).(*[]string)
	return unheard
}
