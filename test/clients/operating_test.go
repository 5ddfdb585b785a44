package clients

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestNodeAsksAndForcesOnEveryKindOfClient(t *testing.T) {
	t.Parallel()
	const script = "operating.mjs"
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

func TestTheErrorOfAPauseHasTheTimeThatIsLeft(t *testing.T) {
	t.Parallel()
	redis := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + redis.Addr
	output(t, exec.Command(pawl, "run", "--url", url, "k", "--", "true"))
	redis.Pause(time.Hour)

	inNode := fmt.Sprintf(`import assert from "node:assert/strict";
		import { Client } from "pawlock";
		import { target } from "./redis/target.mjs";
		const client = new Client(target(%q));
		await assert.rejects(client.mutex("k", { waitMs: 0 }).acquire(), (error) => error.key === "k" && Math.ceil(error.retryAfterMs / 1_800_000) === 2);
		await client.close();`, url)
	output(t, nodeModule(t, inNode))
	output(t, onLibrary(t, "ioredis", nodeModule(t, inNode)))
	output(t, python(t, "python", "-c", fmt.Sprintf(`import pawlock, unittest
with unittest.TestCase().assertRaises(pawlock.UnavailableError) as paused:
    pawlock.Client(%q).mutex("k", wait=0).acquire()
assert paused.exception.key == "k" and 1800 < paused.exception.retry_after <= 3600, vars(paused.exception)`, url)))
}

func TestNodeForcesButCannotAskAnotherLibrarysLock(t *testing.T) {
	t.Parallel()
	redis := testserver.StartRedis(t, testserver.RedisOptions{})
	script := fmt.Sprintf(`import assert from "node:assert/strict";
		import { Client } from "pawlock";
		import { target } from "./redis/target.mjs";
		const client = new Client(target(%q));
		await assert.rejects(client.askRelease("k"), { name: "PawlError", key: "k" });
		assert.equal(await client.forceRelease("k", (await client.mutex("k").holders())[0]), true);
		assert.equal(await client.mutex("k").locked(), false);
		await client.close();`, "redis://"+redis.Addr)
	for _, cmd := range []*exec.Cmd{nodeModule(t, script), onLibrary(t, "ioredis", nodeModule(t, script))} {
		redis.Do("SET", "lock:k", "another library's value")
		output(t, cmd)
	}
}
