package clients

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// A blockedStore responds as the SQL stores do during a transaction: always for the key "blocked", and for
// "freed" until a client sends its second request.
type blockedStore struct {
	driver.Backend
	freed atomic.Bool
}

func (s *blockedStore) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	switch {
	case c.Key == "blocked", c.Key == "freed" && !s.freed.Load():
		return driver.Grant{}, &driver.HeldError{Left: -1, Now: time.Now()}
	case c.Key == "raced": // as on Redlock, if the rivals are already gone
		return driver.Grant{}, &driver.HeldError{}
	}
	return s.Backend.Acquire(ctx, c)
}

const pythonOnBlockedKeys = `import asyncio, pawlock, sys
client = pawlock.Client(sys.argv[1])
def once(key, **options): return client.once(key, 3600, **options)
for acquire in [
    once("freed", wait=600, ttl=12).acquire, once("freed").acquire, once("raced").acquire, client.mutex("blocked", wait=0).acquire,
    once("blocked").acquire, lambda: asyncio.run(once("blocked", wait=0.1).acquire_async()), client.multi(once("blocked")).acquire,
]:
    try:
        with acquire(): print("ran")
    except pawlock.PawlError as error:
        print(type(error).__name__, str(error).count("long transaction"))
`

const nodeOnBlockedKeys = `import { Client } from "pawlock";
const client = new Client(process.argv[1]);
const once = (key, options) => client.once(key, 3_600_000, options);
for (const lock of [
  once("freed", { waitMs: 600_000, ttlMs: 12_000 }), once("freed"), once("raced"), client.mutex("blocked", { waitMs: 0 }),
  once("blocked"), once("blocked", { waitMs: 100 }), client.multi([once("blocked")]),
]) {
  await lock.run(() => console.log("ran")).catch(({ name, message }) => console.log(name, Number(message.includes("long transaction"))));
}
`

func TestAOnceWaitsForABlockedKeyAndThenFailsInsteadOfSkipping(t *testing.T) {
	t.Parallel()
	for lang, command := range map[string]func(*testing.T) *exec.Cmd{
		"python": func(t *testing.T) *exec.Cmd { return python(t, "python", "-c", pythonOnBlockedKeys) },
		"node":   func(t *testing.T) *exec.Cmd { return nodeModule(t, nodeOnBlockedKeys) },
	} {
		t.Run(lang, func(t *testing.T) {
			t.Parallel()
			store := &blockedStore{Backend: memory.New(nil)}
			handler, err := serve.New(store, nil)
			must(t, err)
			defer handler.Close()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				handler.ServeHTTP(w, r)
				store.freed.Store(true)
			}))
			defer server.Close()
			cmd := command(t)
			cmd.Args = append(cmd.Args, server.URL)
			want := "ran\n" + strings.Repeat("LockHeldError 0\n", 3) + strings.Repeat("UnavailableError 1\n", 3)
			if got := output(t, cmd); got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		})
	}
}
