package main

// pythonTransactionMutants break Lock.transaction of the Python package.
func pythonTransactionMutants() []mutant {
	in := func(file, name, old, new string) mutant {
		return mutant{"lock-transaction: " + name, "clients/python/src/pawlock/" + file, []change{{old, new}}, suite{"test/clients", "TestPythonTransactions"}}
	}
	const block, databases = "_transaction.py", "_databases.py"
	return []mutant{
		in(block, "commits another transaction", `!= "on":`, `== "off":`),
		in(block, "trusts the commit hooks", "if has_hooks:", "if False:"),
		in(block, "hooks: trusts an open savepoint", " or db.in_nested_transaction()", ""),
		in(block, "hooks: checks through a session that rejects SQL", "run(connection)", "run(session)"),
		in(block, "hooks: flushes only once", "range(MAX_FLUSHES)", "range(1)"),
		in(databases, "hooks: stay on the session", "until_ended.callback(remove)", "pass"),
		in(block, "counts a block that never started", "stack.callback(held.allow_retry)", "pass"),
		in(block, "passes on a hook's lock error", "if held._committing:", "if False:"),
		in(block, "starts the work after a loss", "self._held.check()", "pass"),
		in(block, "fences only the first key", "for lease in self._leases:", "for lease in self._leases[:1]:"),
		in(databases, "forgets a second engine", `listen(session, "before_commit", reject)`, "pass"),
		in(databases, "joins Django's transaction", "durable=True", "durable=False"),
		in(databases, "hangs in SQLAlchemy after a cancellation", `driver == "asyncpg"`, `driver == ""`),
		in("_held.py", "commits after a loss", "self.check()\n        self._committing", "self._committing"),
		in("_held.py", "denies its commit", "if self._committing:", "if False:"),
		in("_tasks.py", "interrupts its commit", " or self._is_committing()", ""),
	}
}
