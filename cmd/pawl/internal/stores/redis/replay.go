package redis

import (
	"context"
	"fmt"
	"slices"
)

// replayMayFail reports whether the server may skip locks when it loads its append-only file.
// Redis 7 and Valkey 8 replay the writes of a script with the default user's permissions
// (redis/redis#14541, valkey-io/valkey#3983). It returns false if the server does not tell.
func (s *server) replayMayFail(ctx context.Context, prefix string) bool {
	var major, minor int
	fmt.Sscanf(s.info["redis_version"], "%d.%d", &major, &minor) // an unknown version counts as old
	if fixed := slices.Compare([]int{major, minor}, []int{8, 8}) >= 0; fixed {
		return false
	}
	for _, key := range []string{unused(prefix), unused(ownPrefix)} {
		verdict, err := s.rdb.ACLDryRun(ctx, "default", "set", key, "x").Result()
		if err == nil && verdict != "OK" {
			return true
		}
	}
	return false
}
