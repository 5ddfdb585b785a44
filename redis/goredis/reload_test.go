package goredis_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	pawlredis "github.com/pawlock/pawl/redis/goredis"
)

// A slowCluster answers each command after a delay, and counts the reloads of its map.
type slowCluster struct {
	*goredis.ClusterClient
	delay   time.Duration
	reloads atomic.Int64
}

func (c *slowCluster) Process(context.Context, goredis.Cmder) error {
	time.Sleep(c.delay)
	return nil
}

func (c *slowCluster) MasterForKey(context.Context, string) (*goredis.Client, error) {
	return nil, errors.ErrUnsupported
}

func (c *slowCluster) ReloadState(context.Context) { c.reloads.Add(1) }

func TestAHangingRequestReloadsTheMapOfTheCluster(t *testing.T) {
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }})
	defer rdb.Close()
	for _, test := range []struct {
		name  string
		delay time.Duration
		want  int64
	}{
		{"immediate response", 0, 0},
		{"slow response", 1900 * time.Millisecond, 0},
		{"hanging request", 4500 * time.Millisecond, 3},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &slowCluster{ClusterClient: rdb, delay: test.delay}
				if _, err := pawlredis.NewNode(c).Eval(t.Context(), "return 1", []string{"k"}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				if got := c.reloads.Load(); got != test.want {
					t.Errorf("got %d reloads, want %d", got, test.want)
				}
			})
		})
	}
}
