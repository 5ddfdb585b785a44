package quorum

import (
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A renewer is a client as the nodes see it. When the client closes, each node may have a last request
// to send. A frozen node must not delay the exit, so the client waits only for a majority of them.
type renewer struct {
	driver.Renewer
	quorum   *Backend
	watchers sync.Map // the set of driver.CloseWatcher values
}

// stragglerTime is the least time that the other nodes get after a majority has finished.
const stragglerTime = 50 * time.Millisecond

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
	began := b.now()

	var watchers []driver.CloseWatcher
	for w := range r.watchers.Range {
		watchers = append(watchers, w.(driver.CloseWatcher))
	}
	done := make(chan struct{}, len(watchers))
	for _, w := range watchers {
		go func() {
			w.RenewerClosed(r)
			done <- struct{}{}
		}()
	}

	open := len(watchers)
	for minority := len(b.nodes) - b.majority(); open > minority; open-- {
		<-done
	}
	patience := time.NewTimer(max(stragglerTime, b.now()-began))
	defer patience.Stop()
	for ; open > 0; open-- {
		select {
		case <-done:
		case <-patience.C:
			return
		}
	}
}
