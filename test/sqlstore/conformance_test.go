package sqlstore_test

import (
	"context"
	"database/sql"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
)

func TestConformance(t *testing.T) {
	eachStore(t, func(t *testing.T, shared *database) {
		crashing := shared.own(t)
		crashing.notify = shared.notify
		var alone sync.Mutex
		drivertest.Run(t, drivertest.Harness{
			New: func(t *testing.T) drivertest.Store {
				d := shared.in(t)
				if strings.Contains(t.Name(), "/Durability/") {
					alone.Lock()
					t.Cleanup(alone.Unlock)
					d = crashing.in(t)
				}
				forget := func(key string) { run(t, d.open(), "DELETE FROM pawl_lock WHERE name = '"+key+"'") }
				if d.server == nil {
					return drivertest.Store{Connect: func() driver.Backend { return d.backend(d.open()) }, Forget: forget}
				}
				var all []*sql.DB
				store := storetest.Proxied(t, d.server.Addr, func(addr string) driver.Backend {
					db := d.connect(addr)
					b := d.backend(db)
					all = append(all, db)
					return b
				})
				store.Forget = forget
				store.Crash = func() {
					d.server.Kill()
					d.server.Start()
					for _, db := range all { // flush dead connections out of the pools
						for db.PingContext(context.Background()) != nil {
							time.Sleep(10 * time.Millisecond)
						}
					}
				}
				return store
			},
			TTL:    time.Second,
			Prompt: 15 * time.Second,
		})
	})
}

func TestRecipes(t *testing.T) {
	eachStore(t, func(t *testing.T, d *database) {
		recipetest.Run(t, recipetest.Harness{
			New: func(t *testing.T) func() driver.Backend {
				return func() driver.Backend { return d.backend(d.in(t).open()) }
			},
			TTL: 5 * time.Second,
		})
	})
}
