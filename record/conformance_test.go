package record_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

var stores = map[string]func(*server) record.Store{
	"polling": func(s *server) record.Store { return s },
	"woken":   func(s *server) record.Store { return waker{s} },
}

func TestConformance(t *testing.T) {
	for name, store := range stores {
		t.Run(name, func(t *testing.T) {
			drivertest.Run(t, drivertest.Harness{
				New: func(*testing.T) drivertest.Store {
					server := newServer()
					s := store(server)
					wires := make(map[driver.Backend]*wire)
					return drivertest.Store{
						Connect: func() driver.Backend {
							w := &wire{Store: s}
							b := record.New(w, traits)
							if to, ok := s.(record.Watcher); ok {
								b = record.New(wakingWire{w, to}, traits)
							}
							wires[b] = w
							return b
						},
						Stall:  func(b driver.Backend, d time.Duration) { wires[b].stall(d) },
						Forget: func(key string) { delete(server.records, key) },
					}
				},
				Wrap:   synctest.Test,
				TTL:    time.Second,
				Prompt: time.Second,
			})
		})
	}
}

func TestRecipes(t *testing.T) {
	for name, store := range stores {
		t.Run(name, func(t *testing.T) {
			recipetest.Run(t, recipetest.Harness{
				New: func(*testing.T) func() driver.Backend {
					s := store(newServer())
					return func() driver.Backend { return record.New(s, traits) }
				},
				Wrap: synctest.Test,
			})
		})
	}
}
