package quorum

import (
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
)

// A renewer is a client as the nodes see it. When the client closes, each node may have a last request
// to send. A frozen node must not delay the exit, so the client waits only for a majority of them.
//
// The renewers of one client are equal. The backend therefore keeps none, and a client that is never
// closed can be collected.
type renewer struct {
	driver.Renewer
	quorum *Backend
}

// renewerFor returns what the nodes get in place of client, which may be nil.
func (b *Backend) renewerFor(client driver.Renewer) driver.Renewer {
	if client == nil {
		return nil
	}
	r := driver.Renewer(renewer{Renewer: client, quorum: b})
	client.Register(r.(driver.CloseWatcher))
	return r
}

// Register implements driver.Renewer. A node's watcher then hears of every client that closes.
func (r renewer) Register(w driver.CloseWatcher) {
	if _, known := r.quorum.watchers.Load(w); !known {
		r.quorum.watchers.Store(w, true)
	}
}

// RenewerClosed implements driver.CloseWatcher.
func (r renewer) RenewerClosed(driver.Renewer) {
	b := r.quorum
	var watchers []driver.CloseWatcher
	for w := range b.watchers.Range {
		watchers = append(watchers, w.(driver.CloseWatcher))
	}
	minority := len(b.nodes) - b.majority()
	fanout.Most(minority, watchers, func(w driver.CloseWatcher) { w.RenewerClosed(r) })
}
