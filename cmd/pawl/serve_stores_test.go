package main

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Stores differ in what they report about a claim, and the server has no other source of information.
func TestTheServerOnRealStores(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) string{
		"redis": func(t *testing.T) string {
			return "redis://" + testserver.StartRedis(t, testserver.RedisOptions{}).Addr
		},
		"etcd":       etcdURL,
		"s3":         s3URL,
		"nats":       func(t *testing.T) string { return "nats://" + testserver.StartNATS(t, 1)[0].Addr },
		"kubernetes": kubernetesURL,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := start(t)
			_, a := startServer(t, store)
			_, b := startServer(t, store)
			type shown struct {
				Holder, Kind string
				Token        uint64
				Left         int64 `json:"left_ms"`
			}
			look := func(key string) shown {
				t.Helper()
				var state struct{ Holders []shown }
				if _, text := call(t, b+"/v1/lock?key="+key, "", nil); json.Unmarshal([]byte(text), &state) != nil || len(state.Holders) == 0 {
					t.Fatalf("got %s, want a holder", text)
				}
				return state.Holders[0]
			}
			acquire := func(status int, fields string) string {
				t.Helper()
				return posted(t, status, "POST", a+"/v1/acquire", `{"ttl_ms":600000,`+fields+"}")
			}

			const once = `"key":"bill","every_ms":3600000`
			posted(t, 200, "POST", b+"/v1/release", `{"retry":true,`+acquire(200, once)[1:])
			own := acquire(200, once)
			posted(t, 200, "POST", b+"/v1/renew", own)
			posted(t, 200, "POST", b+"/v1/release", own)
			if got := look("bill"); got.Kind != "once" || got.Left < 3000_000 || got.Left > 3601_000 {
				t.Errorf("got %+v, want the rest of an hour", got)
			}
			if code, out := ask(t, store, "once", "--every", "1h", "bill", "--", "true"); code != exitBusy {
				t.Errorf("pawl once in the same period: got %d %s", code, out)
			}

			own = acquire(200, `"key":"pool","slots":3,"weight":2`)
			seen := look("pool")
			acquire(423, `"key":"pool","slots":3,"weight":2`)
			acquire(200, `"key":"pool","slots":3`)
			made := fmt.Sprintf(`{"handle":%q}`, handle.Handle{Key: "pool", ID: seen.Holder, Weight: 2, Capacity: 3, TTL: time.Hour, Grant: seen.Token, Token: seen.Token})
			posted(t, 410, "POST", b+"/v1/renew", made)
			posted(t, 410, "POST", b+"/v1/release", made)
			posted(t, 200, "POST", b+"/v1/renew", own)
			posted(t, 200, "POST", a+"/v1/force-release", fmt.Sprintf(`{"key":"pool","holder":%q}`, seen.Holder))
			if code, out := ask(t, store, "force-release", "pool", "--id", look("pool").Holder, "--reason", "test", "--yes"); code != exitOK {
				t.Errorf("pawl force-release with the name that the server shows: got %d %s", code, out)
			}
			posted(t, 410, "POST", b+"/v1/renew", own)

			for _, server := range []string{a, b} {
				posted(t, 200, "LOCK", server+"/terraform/a", terraformLock)
				posted(t, 200, "POST", server+"/v1/pre-reboot", fleetMachine)
			}
			posted(t, 200, "UNLOCK", b+"/terraform/a", terraformLock)
			posted(t, 200, "POST", b+"/v1/steady-state", fleetMachine)
			acquire(200, `"key":"terraform/a"`)
			acquire(200, `"key":"fleetlock/g"`)
		})
	}
}
