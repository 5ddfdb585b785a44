package pgnotify

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/synctest"
	"github.com/pawlock/pawl/storeurl"
)

// If the URL accepts a standby, only the order of the hosts leads to the primary.
func TestASlowHostIsOvertakenOnlyByAPrimary(t *testing.T) {
	const slow = time.Second
	for query, want := range map[string]time.Duration{
		"":                              nextHost,
		"&target_session_attrs=primary": nextHost,
		"&target_session_attrs=any":     slow,
	} {
		synctest.Test(t, func(t *testing.T) {
			u, err := storeurl.Parse("postgres://u@127.0.0.1:1,127.0.0.1:2/d?sslmode=disable"+query, Opener())
			if err != nil {
				t.Fatal(err)
			}
			start, second := time.Now(), time.Duration(-1)
			u.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
				if addr == "127.0.0.1:1" {
					time.Sleep(slow)
				} else {
					second = time.Since(start)
				}
				return nil, errors.New("no server")
			}
			db, err := dialURL(u)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			if err := db.Ping(); err == nil || second != want {
				t.Errorf("%q: the second host was tried after %v, want %v (%v)", query, second, want, err)
			}
		})
	}
}
