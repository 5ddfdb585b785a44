package quorum

import (
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
)

// A renewer is a client as the nodes see it. When the client closes, each node may have a last request
// to send. A frozen node must not delay the exit, so the client waits only for a majority of them.
type renewer struct {
	driver.Renewer
	quorum   *Backend
	watchers sync.Map // the set of driver.CloseWatcher values
}

// renewerFor returns what the nodes get in place of client, which may be nil.
func (b *Backend) renewerFor(client driver.Renewer) driver.Renewer {
	if client == nil {
		return nil
	}
	r, known := b.renewers.Load(client)
	if !known {
		r, _ = b.renewers.LoadOrStore(client, &renewer{Renewer: client, quorum: b})
		client.Register(r.(*renewer))
	}
	return r.(*renewer)
}

// Register implements driver.Renewer.
func (r *renewer) Register(w driver.CloseWatcher) {
	if _, known := r.watchers.Load(w); !known {
		r.watchers.Store(w, true)
	}
}

// RenewerClosed implements driver.CloseWatcher.
func (r *renewer) RenewerClosed(driver.Renewer) {
	b := r.quorum
	b.renewers.Delete(r.Renewer)

	var watchers []driver.CloseWatcher
	for w := range r.watchers.Range {
		watchers = append(watchers, w.(driver.CloseWatcher))
	}
	minority := len(b.nodes) - b.majority()
	fanout.Most(minority, watchers, func(w driver.CloseWatcher) { w.RenewerClosed(r) })
}
