package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/sqlstore"
)

func (p *program) sqlCommand() *cobra.Command {
	return printSQL(p.printer, &cobra.Command{
		Short: "Print the SQL schema for locks",
		Long: `Print the SQL that creates the lock tables if they do not exist. The CLI and package sqlstore keep their locks
there. For MariaDB, use mysql. For the table that fencing guards need, see pawl fence sql.`,
		Example: `  pawl sql --dialect postgres | psql -v ON_ERROR_STOP=1 invoices
  pawl run --url postgres://localhost/invoices nightly -- ./report`,
	}, func(d fencesql.Dialect) string { return sqlstore.Migration(sqlstore.Dialect(d)) })
}

func (p *program) fenceSQLCommand() *cobra.Command {
	return printSQL(p.printer, &cobra.Command{
		Short: "Print the SQL schema for fencing guards",
		Long: `Print the SQL that creates the pawl_fence table if it does not exist. Package fencesql stores the highest
tokens there, as does any program that follows docs/internals/protocol.md. For MariaDB, use mysql.`,
		Example: `  pawl fence sql --dialect postgres | psql -v ON_ERROR_STOP=1 invoices`,
	}, fencesql.Migration)
}

// printSQL makes cmd print the SQL migration for the database that --dialect names.
func printSQL(p *console.Printer, cmd *cobra.Command, migration func(fencesql.Dialect) string) *cobra.Command {
	var dialect string
	cmd.Use = "sql --dialect postgres|mysql|sqlite"
	cmd.Args = usageArgs(cobra.NoArgs)
	cmd.RunE = func(*cobra.Command, []string) error {
		if dialect == "" {
			return usage("the kind of database is missing: pass --dialect postgres, mysql or sqlite")
		}
		d, err := fencesql.ParseDialect(dialect)
		if err != nil {
			return usage("--dialect: %v", err)
		}
		_, err = fmt.Fprint(p.Out, migration(d))
		return stdoutFailure(err)
	}
	cmd.Flags().StringVar(&dialect, "dialect", "", "`kind` of database: postgres, mysql or sqlite")
	return cmd
}
