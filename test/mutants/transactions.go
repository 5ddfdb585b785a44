package main

// transactionMutants break the fenced SQL transactions of the Go library and the example services.
func transactionMutants() []mutant {
	in := func(file, name, old, new string, s suite) mutant {
		return mutant{"transactions: " + name, file, []change{{old, new}}, s}
	}
	const guard, pgx, held = "fence/fencesql/fencesql.go", "fence/fencesql/pgx.go", "sqlstore/held.go"
	warnings := suite{"test/guards", "TestOnlyATransactionThatEndedEarlyWarnsOfUnguardedWrites"}
	marks := suite{"test/guards", "TestCheckPgxSharesItsMarksWithDatabaseSQL"}
	return []mutant{
		in(guard, "a guard warns after a cancellation", "ctx.Err() != nil &&", "false &&", warnings),
		in(guard, "a cancellation hides a guard's implicit commit", "!savepointGone", "(true || savepointGone)", warnings),
		in(held, "Transact warns after a cancellation", "ctx.Err() != nil &&", "false &&", warnings),
		in(held, "a cancellation hides Transact's implicit commit", "!savepointGone", "(true || savepointGone)", warnings),
		in(pgx, "CheckPgx takes a pool", "Commit(ctx context.Context) error", "", suite{"test/guards", "TestCheckPgxTakesOnlyTransactions"}),
		in(pgx, "CheckPgx converts names without a savepoint", "return true", "return false", marks),

		in("examples/gohttp/main.go", "the Go service ignores a loss", "lease.Context(context.WithoutCancel(ctx))", "context.WithoutCancel(ctx)",
			suite{"test/clients", "TestTheGoExample/cancellation"}),
		in("examples/gohttp/main.go", "the Go service blames the lock for a failed commit", "if !committing {", "if !committing || err != nil {",
			suite{"test/clients", "TestTheGoExample/faults"}),
		in("examples/nestjs/src/main.ts", "the NestJS service denies its commit", "committing = true;", "",
			suite{"test/clients", "TestTheNestJSExample/faults"}),
	}
}
