package quorum

import "github.com/pawlock/pawl/driver"

// releaseRequests tells a new release request from another node's copy of a known one. Each node
// stamps its copy with its own clock, so the copies differ, and the holder would react to each.
type releaseRequests struct {
	byNode map[int]nodeRequests
	most   int // the most requests that one node has shown
}

type nodeRequests struct {
	last  driver.Notice
	count int
}

// isNew records that node has responded with n, and reports whether no node has shown as many
// requests before. The first request is always new. A later one can go unnoticed if each node that
// it has reached has missed an earlier one.
func (r *releaseRequests) isNew(node int, n driver.Notice) bool {
	seen := r.byNode[node]
	if seen.count > 0 && seen.last == n {
		return false
	}
	if r.byNode == nil {
		r.byNode = map[int]nodeRequests{}
	}
	r.byNode[node] = nodeRequests{n, seen.count + 1}
	if seen.count < r.most {
		return false
	}
	r.most = seen.count + 1
	return true
}
