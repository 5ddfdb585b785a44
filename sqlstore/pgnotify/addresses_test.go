package pgnotify

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawlock/pawl/internal/sqlcheck"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

var unlisted = fakeHost{err: errors.New("the name does not have this address")}

// underOneName makes the hosts of u the addresses of one name. DNS tells them in reverse order.
func (u *fakeURL) underOneName() *fakeURL {
	each, ips := u.each, []string{"127.0.0.2", "127.0.0.10", "127.0.0.11", "::1"}
	c := &pgconn.Config{Host: "db.test", Port: 1, LookupFunc: func(context.Context, string) (list []string, _ error) {
		u.mu.Lock()
		defer u.mu.Unlock()
		for i, f := range slices.Backward(u.now) {
			if f != unlisted {
				list = append(list, ips[i], ips[i])
			}
		}
		return list, nil
	}}
	u.each = []host{{"db.test:1", func(ctx context.Context) []address { return addresses(ctx, c) },
		func(ctx context.Context, a address) (sqldriver.Conn, server, error) {
			return each[slices.Index(ips, a.ip)].dial(ctx, a)
		}}}
	return u
}

func TestANameChangesItsAddresses(t *testing.T) {
	type name = []fakeHost
	for title, c := range map[string]struct {
		before, now name
		want        string
	}{
		"a failover":          {name{primary, primary, unlisted, unlisted}, name{unlisted, unlisted, frozen, promoted}, "promoted after 200ms"},
		"a new standby":       {name{unlisted, primary, standby}, name{frozen, primary, standby}, "primary after 0s"},
		"a new server":        {name{primary, unlisted, unlisted}, name{unlisted, down, stranger}, "stranger after 0s"},
		"two new servers":     {name{primary, unlisted, unlisted}, name{unlisted, stranger, promoted.after(ms)}, "refused for good after 1ms"},
		"a stranger is added": {name{unlisted, primary}, name{stranger, frozen}, "refused after 2s"},
		"the name is mended":  {name{stranger, primary}, name{unlisted, primary}, "primary after 0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newFakeURL(t, c.before...).underOneName()
			u.connect(t.Context())
			u.set(c.now...)
			if got := u.connect(t.Context()); got != c.want {
				t.Errorf("%s: got %s, want %s", title, got, c.want)
			}
		})
	}
}

func TestASlowLookupDelaysOnlyItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newFakeURL(t, primary, stranger)
		u.each[1].lookup = func(context.Context) []address { time.Sleep(time.Second); return []address{{}} }
		got := u.connect(t.Context())
		if time.Sleep(time.Second); got != "primary after 750ms" || u.choice.allows(primary.server) {
			t.Errorf("got %s, want primary after 750ms, and then a refusal", got)
		}
	})
}

func TestTheDoctorWarnsOfASilentAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var unheard []string
		newFakeURL(t, primary, frozen, down).underOneName().connect(sqlcheck.WithEveryHost(t.Context(), &unheard))
		if want := []string{"db.test:1 (127.0.0.10)"}; !slices.Equal(unheard, want) {
			t.Errorf("got %v, want %v", unheard, want)
		}
	})
}

func TestLocalhostNeedsOneFreeConnection(t *testing.T) {
	for _, c := range []struct {
		v4, v6 fakeHost
		free   int32
		want   string
	}{
		{primary.after(2 * ms), primary.after(ms), 1, "primary after 3ms"},
		{primary.after(2 * ms), stranger.after(ms), 2, "refused for good after 3ms"},
		{down, primary, 1, "primary after 0s"},
		{frozen, primary, 1, "primary after 2s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newFakeURL(t, c.v4, c.v6)
			each, both := u.each, []address{{ip: "127.0.0.1"}, {ip: "::1"}}
			u.each = []host{{"localhost:1", func(context.Context) []address { return both },
				func(ctx context.Context, a address) (sqldriver.Conn, server, error) {
					conn, s, err := each[slices.Index(both, a)].dial(ctx, a)
					if err == nil && u.open.Load() > c.free {
						conn.Close()
						return nil, server{}, crowded.err
					}
					return conn, s, err
				}}}
			if got := u.connect(t.Context()); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
