package quorum

import "time"

// NodeStats are the request statistics of one node.
//
// Deprecated: Use an [Observer].
type NodeStats struct {
	Asked, Failed uint64
	InARow        int   // consecutive failed requests
	LastError     error // nil if no request has failed
	LastTook      time.Duration
}

// Stats returns the statistics of all nodes, by name.
//
// Deprecated: Use an [Observer].
func (b *Backend) Stats() map[string]NodeStats {
	stats := make(map[string]NodeStats)
	for _, s := range b.nodes {
		s.mu.Lock()
		stats[s.Name] = s.stats
		s.mu.Unlock()
	}
	return stats
}

// Config returns a hash of the settings on which all clients of the quorum must agree: the node names
// and the maximum TTL.
//
// Deprecated: You don't need the hash. The quorum passes it to [Node].Probe, and [New] checks that no
// node stores a different one.
func (b *Backend) Config() string { return b.config }
