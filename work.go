package pawl

import "cmp"

// Work is a function that Do or Run calls under a lease. Close tells running work to stop, but
// must not free its key before it has returned, or the next holder would work beside it.

// A deferredRelease is the release that Close makes once the work under a claim has returned.
type deferredRelease struct {
	returned chan struct{} // closed when the last work has returned
	finished chan struct{} // closed when the store has responded to the release, or it was given up
}

// beginWork records that work is about to run under l. It is called with claim.mu held, in the same
// step that gives l to the caller, so that Close can't release l in between.
func (l *Lease) beginWork() { cmp.Or(l.root, l).working++ }

// endWork records that work has returned. If Close is waiting for that, it returns the release that
// now begins, and otherwise nil.
func (l *Lease) endWork() *deferredRelease {
	k, root := l.claim, cmp.Or(l.root, l)
	k.mu.Lock()
	defer k.mu.Unlock()
	root.working--
	release := k.deferredRelease
	if release == nil || root.working > 0 || k.lease != root {
		return nil
	}
	k.deferredRelease = nil
	close(release.returned)
	return release
}

// endWork is like [Lease.endWork] for all leases. It waits for their releases, which run concurrently.
func (m MultiLease) endWork() {
	var releases []*deferredRelease
	for _, l := range m {
		if release := l.endWork(); release != nil {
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

// awaitWork returns when no work runs under k, whose lease Close has ended. The caller must call
// finished after the release. It is called with mu held, and unlocks it while it waits.
func (k *claim) awaitWork() (finished func()) {
	if k.lease.working == 0 {
		return func() {}
	}
	release := &deferredRelease{returned: make(chan struct{}), finished: make(chan struct{})}
	k.deferredRelease = release
	k.mu.Unlock()
	<-release.returned
	k.mu.Lock()
	return func() { close(release.finished) }
}

// closeWaitsForWork reports whether Close is waiting for work under k.
func (k *claim) closeWaitsForWork() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.deferredRelease != nil
}
