package clients

import (
	"os/exec"
	"testing"
)

func TestNodeWeighsPermitsOnEveryKindOfClient(t *testing.T) {
	t.Parallel()
	onEveryKindOfNodeClient(t, "weights.mjs")
}

func TestNodeCountsAPeriodFromItsTickOnEveryKindOfClient(t *testing.T) {
	t.Parallel()
	onEveryKindOfNodeClient(t, "due.mjs")
}

// onEveryKindOfNodeClient runs a script that takes the URL of an empty store, or else uses a MemoryClient.
func onEveryKindOfNodeClient(t *testing.T, script string) {
	for name, command := range map[string]func(*testing.T) *exec.Cmd{
		"memory":         func(t *testing.T) *exec.Cmd { return withoutBinary(node(t, script)) },
		"private server": func(t *testing.T) *exec.Cmd { return node(t, script, startOnRedis(t)) },
		"shared server":  func(t *testing.T) *exec.Cmd { return node(t, script, start(t, "mem://").URL) },
		"ioredis":        func(t *testing.T) *exec.Cmd { return onLibrary(t, "ioredis", node(t, script, startOnRedis(t))) },
		"node-redis":     func(t *testing.T) *exec.Cmd { return onLibrary(t, "node-redis", node(t, script, startOnRedis(t))) },
	} {
		t.Run(name, func(t *testing.T) { output(t, command(t)) })
	}
}
