package main

// nodeRuntimeMutants break what Deno and error trackers need from the Node package.
func nodeRuntimeMutants() []mutant {
	memory := suite{"test/clients", "TestTheNodePackage/memory.test.mjs"}
	return []mutant{
		{"node-runtime: a loss fires no event under Deno", "clients/node/src/abort.ts",
			[]change{{`Reflect.deleteProperty(controller.signal, "aborted");`, ""}}, memory},
		{"node-runtime: a deadlock check leaves its names in stack traces", "clients/node/src/nesting.ts",
			[]change{{"for (const [, block] of blocks) named(block, BLOCK);", ""}}, memory},
	}
}
