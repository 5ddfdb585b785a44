package pawl

import "cmp"

// A block is a function that Do or Run calls under a lease. Close tells a running block to stop, but
// must not free its key before it has returned, or the next holder would work beside it.

// A deferredRelease is the release that Close makes once the blocks under a claim have returned.
type deferredRelease struct {
	returned chan struct{} // closed when the last block has returned
	finished chan struct{} // closed when the store has responded to the release, or it was given up
}

// beginBlock records that a block is about to run under l. It is called with claim.mu held, in the same
// step that gives l to the caller, so that Close can't release l in between.
func (l *Lease) beginBlock() { cmp.Or(l.root, l).blocks++ }

// endBlock records that a block has returned. If Close is waiting for that, it returns the release that
// now begins, and otherwise nil.
func (l *Lease) endBlock() *deferredRelease {
	k, root := l.claim, cmp.Or(l.root, l)
	k.mu.Lock()
	defer k.mu.Unlock()
	root.blocks--
	release := k.deferredRelease
	if release == nil || root.blocks > 0 || k.lease != root {
		return nil
	}
	k.deferredRelease = nil
	close(release.returned)
	return release
}

// endBlock is like [Lease.endBlock] for all leases. It waits for their releases, which run concurrently.
func (m MultiLease) endBlock() {
	var releases []*deferredRelease
	for _, l := range m {
		if release := l.endBlock(); release != nil {
			releases = append(releases, release)
		}
	}
	for _, release := range releases {
		release.wait()
	}
}

// wait returns when r has finished, because the process may exit as soon as Do returns. r may be nil.
func (r *deferredRelease) wait() {
	if r != nil {
		<-r.finished
	}
}

// awaitBlocks returns when no block runs under k, whose lease Close has ended. The caller must call
// finished after the release. It is called with mu held, and unlocks it while it waits.
func (k *claim) awaitBlocks() (finished func()) {
	if k.lease.blocks == 0 {
		return func() {}
	}
	release := &deferredRelease{returned: make(chan struct{}), finished: make(chan struct{})}
	k.deferredRelease = release
	k.mu.Unlock()
	<-release.returned
	k.mu.Lock()
	return func() { close(release.finished) }
}

// closeWaitsForBlock reports whether Close is waiting for a block under k.
func (k *claim) closeWaitsForBlock() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.deferredRelease != nil
}
