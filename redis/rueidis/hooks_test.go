package rueidis_test

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// A prefixing client prefixes the keys of scripts in Do, but not in DoMulti.
type prefixing struct{ rueidis.Client }

func (c prefixing) Do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	redistest.BlockIfAsked(ctx)
	if words := cmd.Commands(); strings.HasPrefix(words[0], "EVAL") {
		keys, _ := strconv.Atoi(words[2])
		for i := range keys {
			words[3+i] = "app:" + words[3+i]
		}
	}
	return c.Client.Do(ctx, cmd)
}

func TestNoBatchSkipsAPrefixHook(t *testing.T) {
	t.Parallel()
	redistest.PrefixHook(t, func(t *testing.T, addr string) redis.Node {
		return adapter.NewNode(prefixing{connect(t, addr)})
	})
}
