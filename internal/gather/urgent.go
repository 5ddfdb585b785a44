package gather

import "context"

type urgentKey struct{}

// WithUrgency marks the requests of ctx as urgent, so that an adapter can keep them out of a
// Gatherer. Each may then cost the server a handshake, so few requests should be urgent.
func WithUrgency(ctx context.Context) context.Context {
	return context.WithValue(ctx, urgentKey{}, true)
}

// Urgent reports whether ctx comes from [WithUrgency].
func Urgent(ctx context.Context) bool { return ctx.Value(urgentKey{}) != nil }

type aloneKey struct{}

// WithoutBatch marks the requests of ctx, so that an adapter sends them as the hooks of the user's
// client see any single command.
func WithoutBatch(ctx context.Context) context.Context {
	return context.WithValue(ctx, aloneKey{}, true)
}

// BatchForbidden reports whether ctx comes from [WithoutBatch].
func BatchForbidden(ctx context.Context) bool { return ctx.Value(aloneKey{}) != nil }
