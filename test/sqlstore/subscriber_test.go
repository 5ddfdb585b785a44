package sqlstore_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestALogicalSubscriberGrantsNoLocks(t *testing.T) {
	t.Parallel()
	publisher, subscriber := postgres(t), postgres(t)
	run := func(d *database, statement string) {
		t.Helper()
		_, err := d.open().ExecContext(t.Context(), statement)
		want(t, statement, err, nil)
	}
	// Without a slot the subscription receives nothing, but it has the table and is enabled.
	run(publisher, "CREATE PUBLICATION locks FOR TABLE pawl_lock")
	run(subscriber, "CREATE SUBSCRIPTION copy CONNECTION '"+publisher.source(publisher.addr())+"' PUBLICATION locks WITH (create_slot = false, copy_data = false)")
	defer run(subscriber, "DROP SUBSCRIPTION copy")
	defer run(subscriber, "ALTER SUBSCRIPTION copy SET (slot_name = NONE)")
	grants := func(d *database) error {
		_, err := polltest.Value(t.Context(), polltest.Answer, func(ctx context.Context) (driver.Grant, error) {
			return d.backend(d.open()).Acquire(ctx, mutex(testserver.Unique(), time.Hour))
		})
		return err
	}

	want(t, "the publisher", grants(publisher), nil)
	err := grants(subscriber)
	want(t, "the subscriber", err, driver.ErrUnsupported)
	if !strings.Contains(err.Error(), "COMMENT ON TABLE pawl_lock IS 'pawl: one writer'") {
		t.Errorf("got %v, want the statement that accepts the risk", err)
	}

	// Before version 14, this is the default. The permissions of a column belong to one database.
	run(subscriber, "REVOKE SELECT (oid) ON pg_subscription FROM PUBLIC")
	addPlainUser(t, subscriber)
	asPlainUser := openURL(t, "postgres://"+subscriber.name+"@"+subscriber.addr()+"/"+subscriber.name+patient)
	defer asPlainUser.Close()
	want(t, "an ordinary user", try(t, asPlainUser, mutex(testserver.Unique(), time.Hour)), driver.ErrUnsupported)

	run(subscriber, "COMMENT ON TABLE pawl_lock IS 'pawl: one writer'")
	want(t, "accepted", grants(subscriber), nil)
	run(subscriber, "COMMENT ON TABLE pawl_lock IS NULL")
	run(subscriber, "ALTER SUBSCRIPTION copy DISABLE")
	want(t, "disabled", grants(subscriber), nil)
}
