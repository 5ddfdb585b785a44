package open

import (
	"github.com/pawlock/pawl/internal/wire"
	"github.com/pawlock/pawl/storeurl"
)

// WithFaultyDialer returns u with its connections over a wire of lay, which can be made to fail. Each
// node of a quorum has its own wire. A store without a server has none.
func WithFaultyDialer(u *storeurl.URL, lay func() *wire.Wire) *storeurl.URL {
	over := *u
	if len(u.Nodes) == 0 {
		over.Dial = lay().Dial
		return &over
	}
	over.Nodes = nil
	for _, n := range u.Nodes {
		over.Nodes = append(over.Nodes, WithFaultyDialer(n, lay))
	}
	return &over
}
