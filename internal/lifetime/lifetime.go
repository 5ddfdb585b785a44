// Package lifetime tells a backend when the client of a waiter is closed. Then the backend can give
// up the connection that it keeps for the next wait. The lifetime travels in the context of Wait,
// so it passes every wrapper of a backend.
package lifetime

import "context"

type clientKey struct{}

// With returns ctx for a request of a client that is open until client ends.
func With(ctx, client context.Context) context.Context {
	return context.WithValue(ctx, clientKey{}, client)
}

// Of returns the client of [With], or else a context that never ends.
func Of(ctx context.Context) context.Context {
	if client, ok := ctx.Value(clientKey{}).(context.Context); ok {
		return client
	}
	return context.Background()
}
