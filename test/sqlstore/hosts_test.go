package sqlstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/sqlcheck"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
	"github.com/pawlock/pawl/storeurl"
)

// Which host is chosen, and when, is tested in package pgnotify, in virtual time.

// patient gives each host an hour to connect. No host is skipped for being slow, and a client that
// waits for a frozen host fails the test.
const patient = "?connect_timeout=3600"

func openURL(t *testing.T, url string) driver.Backend {
	t.Helper()
	b, err := storeurl.Open(url, pgnotify.Opener())
	want(t, url, err, nil)
	t.Cleanup(func() { b.Close() })
	return b
}

func renew(t *testing.T, b driver.Backend, c driver.Claim) error {
	return polltest.Answer(t.Context(), func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		_, err := b.Renew(ctx, c)
		return err
	})
}

// untilRefused waits until call fails with ErrTwoServers, and a message that contains words.
func untilRefused(t *testing.T, words string, call func() error) {
	t.Helper()
	polltest.UntilNil(t, "a refusal with "+words, func() error {
		err := call()
		if errors.Is(err, driver.ErrLost) {
			t.Fatalf("got %v, want a refusal with %s", err, words)
		}
		if !errors.Is(err, sqlcheck.ErrTwoServers) || !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), words) {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

// tryHeld tries a key that has a holder. A grant fails the test.
func tryHeld(t *testing.T, b driver.Backend, key string) error {
	t.Helper()
	err := try(t, b, mutex(key, time.Hour))
	if err == nil {
		t.Fatalf("got a second holder of %q", key)
	}
	return err
}

func addPlainUser(t *testing.T, d *database) {
	run(t, d.open(), "CREATE ROLE "+d.name+" LOGIN", "GRANT SELECT, INSERT, UPDATE, DELETE ON pawl_lock TO "+d.name)
}

func TestTwoServersOfOneURLGiveOneHolder(t *testing.T) {
	t.Parallel()
	one := postgres(t)
	two := *one
	two.server = testserver.StartPostgres(t)
	run(t, openPostgres(t, two.server, "postgres", ""), "CREATE DATABASE "+two.name)
	want(t, "tables", sqlstore.Migrate(t.Context(), two.open(), two.dialect), nil)
	addPlainUser(t, one)
	addPlainUser(t, &two)
	url := func(hosts ...string) string {
		return "postgres://" + one.name + "@" + strings.Join(hosts, ",") + "/" + one.name + patient
	}
	held := acquire(t, one.backend(one.open()), mutex("k", time.Hour))
	way := testserver.StartProxy(t, one.addr())
	refused := func(url string) {
		t.Helper()
		b := openURL(t, url)
		defer b.Close()
		way.Hold(testserver.Replies, 500*time.Millisecond)
		untilRefused(t, "name only one primary", func() error { return tryHeld(t, b, "k") })
	}
	refused(url(way.Addr, two.addr()))
	refused(url(way.Addr, two.addr()) + "&target_session_attrs=any")
	refused(url("localhost") + "&host=127.0.0.1,127.0.0.1&port=" + strings.ReplaceAll(way.Addr+","+two.addr(), "127.0.0.1:", ""))
	pooler := testserver.StartPgBouncer(t, one.server)
	refused(url(pooler.Addr, testserver.StartPgBouncer(t, two.server).Addr))

	// A client that has seen only the first server does not move to the second.
	second := testserver.StartProxy(t, two.addr())
	second.Refuse()
	holder := openURL(t, url(way.Addr, second.Addr))
	want(t, "beside a host that is down", renew(t, holder, held), nil)
	way.Refuse()
	way.Cut()
	second.Heal()
	untilRefused(t, second.Addr, func() error { _, err := holder.Renew(t.Context(), held); return err })
	holder.Close()
	way.Heal()

	for _, function := range []string{"pg_walfile_name", "pg_control_system", "pg_postmaster_start_time"} {
		want(t, "three names before the user loses "+function, cycles(t, openURL(t, url(way.Addr, pooler.Addr, one.addr())), "names"), nil)
		for _, d := range []*database{one, &two} {
			run(t, d.open(), "REVOKE EXECUTE ON FUNCTION "+function+" FROM PUBLIC")
		}
		refused(url(way.Addr, two.addr()))
	}
	second.Refuse()
	want(t, "one server that tells nothing", cycles(t, openURL(t, url(second.Addr, one.addr())), "names"), nil)
}

func TestAPromotionBesideThePrimaryIsRefused(t *testing.T) {
	t.Parallel()
	d := ownPostgres(t)
	addPlainUser(t, d)
	standby := testserver.StartStandby(t, d.server)
	url := func(first, second string) string {
		return "postgres://" + d.name + "@" + first + "," + second + "/" + d.name + patient
	}
	toStandby, toPrimary := testserver.StartProxy(t, standby.Addr), testserver.StartProxy(t, d.addr())
	slow := testserver.StartProxy(t, d.addr())
	stays, moves := openURL(t, url(standby.Addr, slow.Addr)), openURL(t, url(toStandby.Addr, toPrimary.Addr))
	stayed, moved := acquire(t, stays, mutex("stays", time.Hour)), acquire(t, moves, mutex("moves", time.Hour))

	toStandby.Blackhole()
	toPrimary.Cut()
	polltest.UntilRecovered(t, "a renewal beside a frozen standby", func() error { return renew(t, moves, moved) })
	toStandby.Heal()

	toPrimary.Refuse()
	_, err := openURL(t, url(toPrimary.Addr, standby.Addr)+"&target_session_attrs=any").Inspect(t.Context(), "stays", driver.Query{Limit: 1, AllowStale: true})
	want(t, "a look at the standby alone", err, nil)
	toPrimary.Heal()

	eventually(t, d.open(), "SELECT coalesce(replay_lsn >= pg_current_wal_flush_lsn(), false) FROM pg_stat_replication")
	toPrimary.Blackhole()
	run(t, d.connect(standby.Addr), "SELECT pg_promote()")
	polltest.UntilRecovered(t, "a renewal beside a frozen former primary", func() error { return renew(t, moves, moved) })

	advice, newcomer := "stop the former primary, "+d.addr(), openURL(t, url(d.addr(), standby.Addr))
	untilRefused(t, advice, func() error { return tryHeld(t, newcomer, "stays") })
	// A running client asks the other host when its own is slow to connect. It may go to the
	// successor first, so the refusal must also end a connection that is open.
	slow.Delay(testserver.Replies, 300*time.Millisecond)
	slow.Cut()
	untilRefused(t, "stop the former primary, "+slow.Addr, func() error { return renew(t, stays, stayed) })
	d.server.Kill()
	slow.Heal()
	polltest.UntilRecovered(t, "a renewal on the successor", func() error { return renew(t, stays, stayed) })
}

func TestANewClientGetsPastAFrozenHost(t *testing.T) {
	t.Parallel()
	d := postgres(t)
	frozen := testserver.StartProxy(t, d.addr())
	frozen.Blackhole()
	for hosts, query := range map[string]string{frozen.Addr + "," + d.addr(): "?connect_timeout=2", d.addr() + "," + frozen.Addr: patient} {
		for _, mode := range []string{"disable", "prefer"} {
			want(t, hosts, cycles(t, openURL(t, "postgres://postgres@"+hosts+"/"+d.name+query+"&sslmode="+mode), "k"), nil)
		}
	}
}
