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

func TestATestDoubleOfALockNeedsNoHolders(t *testing.T) {
	t.Parallel()
	const code = `// doubles.mts
		import { Client, type Holder, type Lock, type LockOptions } from "pawlock";
		declare const client: Client;
		const double: Lock = { run: () => Promise.reject(), acquire: () => Promise.reject(), locked: async () => false };
		type Kind = "mutex" | "semaphore" | "readLock" | "writeLock" | "once";
		const returnValueOfAMock: ReturnType<Client[Kind]> = double;
		const make = () => double;
		const standIn: Pick<Client, Kind> = { mutex: make, semaphore: make, readLock: make, writeLock: make, once: make };
		const withInferredParameters: Pick<Client, Kind> = {
			mutex: (key, options) => double, semaphore: (key, slots) => double, readLock: (key) => double, writeLock: (key) => double,
			once(key, everyMs) { return client.once(key.trim(), everyMs + 1); },
		};
		client.mutex = (key, options) => client.writeLock(key, options);
		let declared: Lock = client.mutex("k");
		declared = double;
		class Prefixed extends Client {
			override mutex(key: string, options?: LockOptions): Lock { return super.mutex("app/" + key, options); }
		}
		client.multi([double, client.mutex("k")]);
		for (const lock of [client.mutex("k"), client.semaphore("k", 2), client.readLock("k"), client.writeLock("k"), client.once("k", 1)]) {
			const holders: Holder[] = await lock.holders();
			// @ts-expect-error: the result has a type
			const labels: string[] = await lock.holders();
		}`
	for _, folder := range []string{"clients", "clients-users"} { // the newest TypeScript and the oldest
		tsc := node(t, npmPackage(t, folder, "typescript/bin/tsc"), "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16",
			"--typeRoots", npmPackage(t, "clients", "@types"), "--types", "node", "doubles.mts")
		save(t, tsc.Dir, code)
		output(t, tsc)
	}
}
