package sqlstore

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
)

// A pool hook may select a schema, or on MySQL a database, for each tenant. The backend reuses a connection
// for the requests of different callers, so a key could then be locked in two tables at once.
//
// Each read therefore returns the schema of its lock table, and a row is created only in the first schema
// that was seen. Other writes need no such condition: they expect a random version, which only that
// schema's row has.

// A schemaCheck remembers the schema of a backend's lock table. Names are in hex, so that no encoding
// changes them.
type schemaCheck struct {
	first, other atomic.Pointer[string]
}

// note records the schema that a read has used, and returns an error unless it is the first one.
func (c *schemaCheck) note(schema string) error {
	c.first.CompareAndSwap(nil, &schema)
	if schema == *c.first.Load() {
		return nil
	}
	c.other.Store(&schema)
	return c.err()
}

// err returns an error once a second schema was seen. No further lock may be granted then, because another
// process with the same pool hook may have seen that schema first.
func (c *schemaCheck) err() error {
	other := c.other.Load()
	if other == nil {
		return nil
	}
	a, _ := hex.DecodeString(*c.first.Load())
	b, _ := hex.DecodeString(*other)
	return fmt.Errorf("%w: connections find pawl_lock in both %q and %q, so a lock could have two holders: "+
		"give pawl a pool that always names the same schema, and put the tenant in the lock's name", driver.ErrUnsupported, a, b)
}

// firstSchema returns the schema in which rows may be created. If none is known yet, it reads the row called
// name.
func (s *store) firstSchema(ctx context.Context, conn *sql.Conn, name string) (_ string, err error) {
	switch {
	case s.schema.first.Load() != nil:
	case s.d == MySQL:
		_, _, err = s.loadMySQL(ctx, conn, name)
	default:
		_, err = s.loadRow(ctx, conn, name)
	}
	if err != nil {
		return "", err
	}
	return *s.schema.first.Load(), nil
}
