package zookeeper

import (
	"errors"
	"fmt"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

var errStandalone = fmt.Errorf("%w: the URL lists several hosts, but this ZooKeeper server is standalone, so another could grant the same lock: "+
	"list only the server that has today's locks, or join the servers into an ensemble", driver.ErrUnsupported)

// checkEnsemble rejects a standalone server if the URL lists several hosts. Such a server has an empty
// configuration node. A server that hides the node is accepted.
func (b *backend) checkEnsemble() error {
	if !b.pool.needsEnsemble.Load() {
		return nil
	}
	config, _, err := b.conn.Get("/zookeeper/config")
	switch {
	case errors.Is(err, zk.ErrNoNode), errors.Is(err, zk.ErrNoAuth):
	case err != nil:
		return err
	case len(config) == 0:
		return errStandalone
	}
	b.pool.needsEnsemble.Store(false)
	return nil
}
