package rueidis_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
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
