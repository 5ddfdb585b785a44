package goredis_test

import (
	"context"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	released "github.com/pawlock/pawl/released/redis"
)

func init() {
	newRival = func(node redis.Node, o *redis.Options) (driver.Backend, error) {
		return released.New(releasedNode{node}, &released.Options{Prefix: o.Prefix, Durability: released.Durability{Replicas: o.Durability.Replicas}})
	}
}

// A releasedNode adapts the current node to the types of an earlier release.
type releasedNode struct{ redis.Node }

func (n releasedNode) Pin(ctx context.Context, key string) (released.Conn, error) {
	return n.Node.Pin(ctx, key)
}

func (n releasedNode) Subscribe(ctx context.Context, home, channel string) (released.Subscription, error) {
	s, err := n.Node.Subscribe(ctx, home, channel)
	return releasedSubscription{s}, err
}

type releasedSubscription struct{ redis.Subscription }

func (s releasedSubscription) Receive(ctx context.Context) (released.Message, error) {
	m, err := s.Subscription.Receive(ctx)
	return released.Message(m), err
}
