package rueidis_test

import (
	"testing"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

func TestURLs(t *testing.T) { redistest.URLs(t, adapter.Opener()) }

func TestSettings(t *testing.T) {
	t.Parallel()
	redistest.Settings(t, adapter.Opener())
}

func TestTheWireFails(t *testing.T) {
	t.Parallel()
	redistest.Wire(t, adapter.Opener())
}

func TestALockSurvivesASwitchover(t *testing.T) {
	t.Parallel()
	redistest.Switchover(t, func(t *testing.T, addr string) redis.Node {
		return adapter.NewNode(connect(t, addr, func(o *rueidis.ClientOption) { o.PipelineMultiplex = 2 }))
	})
}
