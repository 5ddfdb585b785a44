package clients

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Most of a compiler's time goes to its start, so each compiler runs once, on all its files.
func TestTheTypesAcceptTestDoublesAndRedisLibraries(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, folder string, files ...string) {
		tsc := node(t, npmPackage(t, folder, "typescript/bin/tsc"), "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16",
			"--typeRoots", npmPackage(t, "clients", "@types"), "--types", "node")
		for _, code := range files {
			save(t, tsc.Dir, code)
			tsc.Args = append(tsc.Args, strings.Fields(code)[1])
		}
		output(t, tsc)
	}
	t.Run("newest TypeScript", func(t *testing.T) { check(t, "clients", testDoubles, clientsOnRedisLibraries(t)) })
	t.Run("oldest TypeScript", func(t *testing.T) { check(t, "clients-users", testDoubles) })
}

// testDoubles shows that a test double of a Lock needs no method holders, and that a fake Client returns an InspectableLock.
const testDoubles = `// doubles.mts
	import { Client, type Holder, type InspectableLock, type Lock, type LockOptions } from "pawlock";
	declare const client: Client;
	const plain: Lock = { run: () => Promise.reject(), acquire: () => Promise.reject(), locked: async () => false };
	const double: InspectableLock = { ...plain, holders: async () => [], transaction: () => Promise.reject() };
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
	declared = plain;
	class Prefixed extends Client {
		override mutex(key: string, options?: LockOptions): InspectableLock { return super.mutex("app/" + key, options); }
	}
	client.multi([plain, client.mutex("k")]);
	for (const lock of [client.mutex("k"), client.semaphore("k", 2), client.readLock("k"), client.writeLock("k"), client.once("k", 1)]) {
		const holders: Holder[] = await lock.holders();
		// @ts-expect-error: the result has a type
		const labels: string[] = await lock.holders();
	}`

// clientsOnRedisLibraries returns a file that passes a client of each of redisLibraries to Client.
func clientsOnRedisLibraries(t *testing.T) string {
	code := `import { Client } from "pawlock";` + "\n"
	for i, name := range slices.Sorted(maps.Keys(redisLibraries)) {
		folder := npmPackage(t, "clients-users", redisLibraries[name])
		if strings.HasPrefix(name, "ioredis") {
			code += fmt.Sprintf("import * as lib%[1]d from %[2]q;\nnew Client(new lib%[1]d.Redis(), { prefix: 'a:' });\nnew Client(new lib%[1]d.Cluster([]));\n", i, folder)
		} else {
			code += fmt.Sprintf("import * as lib%[1]d from %[2]q;\nnew Client(lib%[1]d.createClient(), { quarantineMs: 1 });\n", i, folder)
		}
	}
	return "// libraries.cts\n" + code + "// @ts-expect-error: a URL has its prefix in it\nnew Client('redis://localhost', { prefix: 'a:' });\n"
}
