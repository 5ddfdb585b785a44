package rueidis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// A message of Kvrocks would make rueidis panic.
func TestNobodySubscribesAtAServerThatGreetsLikeKvrocks(t *testing.T) {
	t.Parallel()
	addr := testserver.StartLookalike(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr, func(words []string) []string {
		if words[0] == "HELLO" && len(words) == 1 {
			return []string{"EVAL", "return {'server', 'redis', 'version', '4.0.0'}", "0"}
		}
		return words
	})
	node := adapter.NewNode(connect(t, addr))
	polltest.RetryIfSlow(t, "Subscribe", time.Second, func() error {
		s, err := node.Subscribe(t.Context(), "", "pawl:wake:test")
		if err == nil {
			defer s.Close()
			_, err = s.Receive(t.Context())
		}
		if err == nil {
			t.Fatal("got a subscription, want a refusal")
		}
		if !strings.Contains(err.Error(), "use redis/goredis") {
			return fmt.Errorf("got %w, want the advice to use redis/goredis", err)
		}
		return nil
	})
}
