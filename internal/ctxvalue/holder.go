package ctxvalue

import "context"

// A Holder is a client that renews leases. Its methods don't block.
type Holder interface {
	// RenewNow renews the leases on these keys ahead of time, because the store may have lost them.
	RenewNow(keys []string)

	// Register makes the holder call w once, when it has closed. It may be called many times.
	Register(w Watcher)
}

// A Watcher is the part of a backend that must know when a [Holder] has closed.
type Watcher interface{ HolderClosed(Holder) }

type holderKey struct{}

// WithHolder returns ctx for the acquires and renewals of h.
func WithHolder(ctx context.Context, h Holder) context.Context {
	return context.WithValue(ctx, holderKey{}, h)
}

// HolderOf returns the holder of [WithHolder], or nil.
func HolderOf(ctx context.Context) Holder {
	h, _ := ctx.Value(holderKey{}).(Holder)
	return h
}
