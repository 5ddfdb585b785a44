package clients

import (
	"os/exec"
	"testing"
)

func TestNodeListsTheHolders(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(*testing.T) *exec.Cmd{
		"memory":         func(t *testing.T) *exec.Cmd { return withoutBinary(node(t, "holders.mjs")) },
		"private server": func(t *testing.T) *exec.Cmd { return node(t, "holders.mjs", startOnRedis(t)) },
		"shared server":  func(t *testing.T) *exec.Cmd { return node(t, "holders.mjs", start(t, "mem://").URL) },
		"ioredis":        func(t *testing.T) *exec.Cmd { return onLibrary(t, "ioredis", node(t, "holders.mjs", startOnRedis(t))) },
		"node-redis": func(t *testing.T) *exec.Cmd {
			return onLibrary(t, "node-redis", node(t, "holders.mjs", startOnRedis(t)))
		},
	} {
		t.Run(name, func(t *testing.T) { wantExit(t, command(t)) })
	}
}
