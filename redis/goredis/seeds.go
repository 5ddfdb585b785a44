package goredis

import (
	"context"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/redis/internal/hosts"
)

// skipFrozen is a hook on the client of one cluster node. go-redis asks the nodes for the slot map
// one at a time, and waits for the full timeout if a node is frozen. The hook aborts that wait once
// another server listed in the URL responds.
type skipFrozen struct {
	commandHook
	addr   string
	listed *hosts.Listed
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
		own := goredis.NewClusterShardsCmd(ctx, cmd.Args()...) // a copy, because the reply may arrive after this hook has returned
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

// commandHook has the other methods of a goredis.Hook that only needs ProcessHook.
type commandHook struct{}

// DialHook implements goredis.Hook.
func (commandHook) DialHook(next goredis.DialHook) goredis.DialHook { return next }

// ProcessPipelineHook implements goredis.Hook.
func (commandHook) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}
