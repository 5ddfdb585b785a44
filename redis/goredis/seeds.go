package goredis

import (
	"context"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/redis/internal/redisurl"
)

// skipFrozen is a hook on the client of one node of a cluster. go-redis asks one node after the
// other for the map of the cluster, and waits for the whole timeout if a node is frozen. The
// hook ends that wait as soon as a server of the URL answers.
type skipFrozen struct {
	addr   string
	listed *redisurl.Listed
}

// ProcessHook implements goredis.Hook.
func (h skipFrozen) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		shards, ok := cmd.(*goredis.ClusterShardsCmd)
		if !ok {
			return next(ctx, cmd)
		}
		waiting, stop := context.WithCancel(ctx)
		defer stop()
		own := goredis.NewClusterShardsCmd(ctx, cmd.Args()...) // it may be answered after we have left
		answer := make(chan error, 1)
		go func() {
			answer <- next(ctx, own)
			stop()
		}()
		if err := h.listed.AwaitOther(waiting, h.addr); err != nil {
			return err
		}
		err := <-answer
		shards.SetVal(own.Val())
		return err
	}
}

// DialHook implements goredis.Hook.
func (skipFrozen) DialHook(next goredis.DialHook) goredis.DialHook { return next }

// ProcessPipelineHook implements goredis.Hook.
func (skipFrozen) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}
