// Package redis is what the program knows of Redis and Redlock.
package redis

import (
	"cmp"
	"context"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

// Store returns the entry for the list of stores.
func Store() doctor.Store {
	o := adapter.Opener()
	o.Open = func(u *storeurl.URL) (driver.Backend, error) {
		quiet()
		return adapter.Opener().Open(u)
	}
	return doctor.Store{
		Opener: o, Checks: checks(), Run: examine, ProbeEach: doctor.Seeds, Greeting: "PING\r\n",
		Forgets: "quarantine",
		Full:    struct{ Words, Setting string }{"max number of clients", "maxclients"},
		Denials: map[string]string{
			"NOAUTH":    "put the password in a file, and pass that file with --password-file or PAWL_PASSWORD_FILE",
			"WRONGPASS": wrongPasswordAdvice, "ERR invalid password": wrongPasswordAdvice,
			"NOPERM": "", "ERR AUTH": "", "unauthenticated": "",
		},
	}
}

const wrongPasswordAdvice = "check the user name in the URL, and the password, which comes from the first of " +
	"--password-file, --password-command, the URL, PAWL_PASSWORD and REDISCLI_AUTH"

type exam struct{ *doctor.Exam }

func examine(ctx context.Context, of *doctor.Exam) error {
	e := &exam{of}
	quiet()
	if len(e.URL.Nodes) > 0 {
		return e.quorum(ctx)
	}
	return e.redis(ctx)
}

func (e *exam) prefix() string { return cmp.Or(e.URL.Get("prefix"), redis.DefaultPrefix) }

func (e *exam) quarantined() time.Duration { return opening.Duration(e.URL, "quarantine") }

func (e *exam) allowsEviction() bool { return e.URL.Get("allow_eviction") == "true" }

// dial returns the client that the opener makes for u.
func dial(u *storeurl.URL) (goredis.UniversalClient, error) {
	return opening.Client[goredis.UniversalClient](adapter.Opener(), u)
}

// dialSentinels returns a client of each sentinel that u names, in that order.
func dialSentinels(u *storeurl.URL) ([]*goredis.SentinelClient, error) {
	config, err := opening.TLSConfig(u)
	if err != nil {
		return nil, err
	}
	var clients []*goredis.SentinelClient
	for _, h := range u.Hosts {
		clients = append(clients, goredis.NewSentinelClient(&goredis.Options{
			Addr: h.Addr(), Username: u.Get("sentinel_username"), Password: u.Get("sentinel_password"), TLSConfig: config,
			DialTimeout: opening.DialTimeout, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, DisableIdentity: true,
		}))
	}
	return clients, nil
}

// quiet stops the log of go-redis. Errors are returned anyway, and standard error is for the user.
func quiet() { goredis.SetLogger(silence{}) }

type silence struct{}

func (silence) Printf(context.Context, string, ...any) {}
