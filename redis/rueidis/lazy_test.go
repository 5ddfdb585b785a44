package rueidis_test

import (
	"testing"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

func TestDialKeepsItsAddressIfTheOptionIsReused(t *testing.T) {
	ours, other := testserver.StartRedis(t, testserver.RedisOptions{}), testserver.StartRedis(t, testserver.RedisOptions{})
	ours.Do("SET", "name", "ours")
	option := rueidis.ClientOption{InitAddress: []string{ours.Addr}}
	option.Dialer.Timeout = patience
	node, hangUp := adapter.Dial(option)
	defer hangUp()
	option.InitAddress[0] = other.Addr
	if got, err := node.Eval(t.Context(), "return redis.call('GET', KEYS[1])", []string{"name"}); got != "ours" {
		t.Errorf("got %v and %v, want the first server's value", got, err)
	}
}
