package main

// packageFenceMutants break the upsert with which the Python and Node packages fence a transaction.
func packageFenceMutants() []mutant {
	python := func(name, file, old, new string, s suite) mutant {
		return mutant{"package-fence: Python " + name, "clients/python/src/pawlock/" + file, []change{{old, new}}, s}
	}
	node := func(name, file, old, new string, s suite) mutant {
		return mutant{"package-fence: Node " + name, "clients/node/src/" + file, []change{{old, new}}, s}
	}
	marks := func(language string) suite {
		return suite{"test/clients", "TestThePackagesRecordOnlyTheHighestToken/SQLite/" + language}
	}
	fallback := func(language string) suite {
		return suite{"test/clients", "TestThePackagesFallBackToSelect/" + language}
	}
	pythonORMs := suite{"test/clients", "TestPythonFencesTheTransactionsOfORMs/SQLModel"}
	return []mutant{
		python("records another lock's token", "_fence.py", "{same_lock} AND ", "", marks("python")),
		python("ignores a later writer", "_fence.py", "pawl_fence.exclusive <= {token} AND ", "", marks("python")),
		python("ignores a later reader", "_fence.py", " AND pawl_fence.shared <= {token}", "", marks("python")),
		python("records a reader as a writer", "_fence.py", `"exclusive") if self._shared`, `"exclusive") if False`, marks("python")),
		python("always selects", "_fence.py", "if value.startswith(UPSERTED):", "if False:", pythonORMs),
		python("trusts an earlier SELECT", "_fence.py", "if value.startswith(UPSERTED):", `if " " in value:`, fallback("python")),
		python("needs the upsert's row", "_fence.py", `if sql.startswith("SELECT") or `, "if True or ", fallback("python")),
		python("hides the upsert's error", "_fence.py", " or _cursors.postgres_state(error):", ":", fallback("python")),
		python("caches a statement for each token", "_cursors.py", "*_with_parameters(sql)", "sql", pythonORMs),
		python("takes SQLModel for synchronous", "_cursors.py", `("execute", "commit")`, `("execute",)`, pythonORMs),

		node("records another lock's token", "fence.ts", "${sameLock} AND", "(${sameLock} OR 1 = 1) AND", marks("node")),
		node("ignores a later writer", "fence.ts", "pawl_fence.exclusive <= ${token} AND ", "", marks("node")),
		node("ignores a later reader", "fence.ts", " AND pawl_fence.shared <= ${token}", "", marks("node")),
		node("records a reader as a writer", "fence.ts", `shared ? ["shared"`, `shared && token < 0 ? ["shared"`, marks("node")),
		node("always selects", "fence.ts", "value?.startsWith(UPSERTED)", "value?.endsWith(UPSERTED)", suite{"test/clients", "TestNodeFencesTheTransactionsOfORMs"}),
		node("trusts an earlier SELECT", "fence.ts", "startsWith(UPSERTED)) return value.slice(UPSERTED.length)", `includes(" ")) return value.replace(UPSERTED, "")`, fallback("node")),
		node("fails on pg-promise's none", "transactions.ts", `=== "QueryResultError"`, `=== ""`, fallback("node")),
		node("hides the upsert's error", "transactions.ts", `=== "QueryResultError"`, `!== ""`, fallback("node")),
	}
}
