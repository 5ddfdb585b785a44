package sqlstore_test

import (
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/mysqlhosts"
	"github.com/pawlock/pawl/internal/onestore"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// behindAName returns a backend of d, whose host has the addresses of lookup.
func behindAName(d *database, lookup onestore.Lookup) driver.Backend {
	dial := func(address string) (*sql.DB, error) { return sql.Open("mysql", "root@tcp("+address+")/test") }
	return mysqlhosts.Checked(d.backend(d.open()), mysqlhosts.New(storetest.Name, lookup, dial))
}

func TestAddressesOfTwoStoresAreRefused(t *testing.T) {
	t.Parallel()
	d := onMariaDB(t, testserver.SharedMariaDB(t))
	open := func(lookup onestore.Lookup) (driver.Backend, error) { return behindAName(d, lookup), nil }
	storetest.TwoStoresBehindAName(t, open, d.addr(), testserver.StartMariaDB(t).Addr)
	storetest.TwoStoresBehindAName(t, open, testserver.SharedMySQL(t).Addr, d.addr())
}

func TestTheAddressOfAReplicaIsNoSecondStore(t *testing.T) {
	t.Parallel()
	d, replica, admin := replicatedMariaDB(t)
	both := storetest.Addresses(d.addr(), replica.Addr)
	catchUp(t, d.open(), admin)
	run(t, admin, "SET GLOBAL read_only = 0")
	storetest.OneStore(t, behindAName(d, both))
	run(t, admin, "SET GLOBAL read_only = 1", "STOP SLAVE")
	storetest.OneStore(t, behindAName(d, both))
	run(t, admin, "SET GLOBAL read_only = 0")
	storetest.TwoStores(t, func() driver.Backend { return behindAName(d, both) }, d.addr(), replica.Addr)

	b := behindAName(d, both)
	defer b.Close()
	acquire := func() error {
		_, err := b.Acquire(t.Context(), driver.Claim{Key: t.Name(), ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: time.Second})
		return err
	}
	polltest.Until(t, "a refusal", func() bool { return errors.Is(acquire(), driver.ErrUnsupported) })
	run(t, admin, "SET GLOBAL read_only = 1")
	polltest.UntilNil(t, "a grant of the same client", acquire)
}

func TestTheAddressesOfGaleraAreOneStore(t *testing.T) {
	t.Parallel()
	nodes := testserver.StartGalera(t)
	awaitSynced(t, nodes[1])
	d, stranger := onMariaDB(t, nodes[0]), testserver.SharedMariaDB(t).Addr
	storetest.OneStore(t, behindAName(d, storetest.Addresses(nodes[0].Addr, nodes[1].Addr)))
	storetest.TwoStores(t, func() driver.Backend { return behindAName(d, storetest.Addresses(nodes[0].Addr, stranger)) }, nodes[0].Addr, stranger)
}
