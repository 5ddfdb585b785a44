package pgnotify

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/sqlcheck"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestTheDoctorComparesEveryAddress(t *testing.T) {
	type url = []fakeHost
	for name, c := range map[string]struct {
		now              url
		want             string
		hosts, addresses string // that are unheard
	}{
		"one server":             {now: url{standby, primary, primary.after(ms)}, want: "primary after 1ms"},
		"a slow first writer":    {now: url{primary.after(9 * time.Second), stranger}, want: "refused for good after 9s"},
		"a slow second writer":   {now: url{primary, stranger.after(9 * time.Second)}, want: "refused for good after 9s"},
		"a split brain":          {now: url{primary, standby, promoted}, want: "refused for good after 0s"},
		"a copy of the data":     {now: url{primary, restarted}, want: "refused for good after 0s"},
		"two behind a refusal":   {url{denies, primary, discreet}, "refused for good after 0s", "h0", "db.test:1 (::1)"},
		"a wrong password first": {url{denies, primary}, "failed after 0s", "h0", "db.test:1 (::1)"},
		"no answer":              {url{primary, frozen, down, down}, "primary after 2s", "h1 h2 h3", "db.test:1 (127.0.0.11) db.test:1 (127.0.0.10)"},
		"a long connect_timeout": {url{frozen.after(time.Hour), primary}, "primary after 20s", "h0", "db.test:1 (::1)"},
	} {
		synctest.Test(t, func(t *testing.T) {
			for u, want := range map[*fakeURL]string{newFakeURL(t, c.now...): c.hosts, newFakeURL(t, c.now...).underOneName(): c.addresses} {
				var unheard []string
				ctx, cancel := context.WithTimeout(sqlcheck.WithEveryHost(t.Context(), &unheard), time.Minute)
				defer cancel()
				if got := u.connect(ctx); got != c.want || strings.Join(unheard, " ") != want {
					t.Errorf("%s: got %s without %v, want %s without [%s]", name, got, unheard, c.want, want)
				}
				if got := int(u.dials.Load()); got != len(c.now) {
					t.Errorf("%s: got %d logins, want one at each address", name, got)
				}
			}
		})
	}
}
