//go:build !linux

package file

// A watcher reports no changes on this system, so waiters poll.
type watcher struct{}

func (*watcher) watch(path string) (changed <-chan struct{}, stop func()) { return unwatched(path) }

func (*watcher) close() error { return nil }
