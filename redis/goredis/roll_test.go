package goredis_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
	"github.com/pawlock/pawl/storeurl"
)

func TestTheDefaultQuarantine(t *testing.T) {
	t.Parallel()
	redistest.Quarantine(t, func(t *testing.T, addr string) driver.Backend {
		b, err := storeurl.Open("redis://"+addr, adapter.Opener())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { b.Close() })
		return b
	})
}
