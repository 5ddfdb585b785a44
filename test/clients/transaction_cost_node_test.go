package clients

import (
	"os/exec"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
)

func costedInNode() []costedLibrary {
	library := func(name string, dialect fencesql.Dialect, trips int) costedLibrary {
		return costedLibrary{"Node/" + name, dialect, trips, func(t testing.TB) *exec.Cmd {
			cmd := newest(t, node(t, "repeater.mjs", name))
			cmd.Env = append(cmd.Env, "NODE_MODULES="+npmPackage(t, "clients-orms", ""))
			return cmd
		}}
	}
	return []costedLibrary{
		library("node-postgres", fencesql.PostgreSQL, 4),
		library("Knex", fencesql.PostgreSQL, 5), // an ORM asks whether the commit was a rollback
		library("mysql2", fencesql.MySQL, 8),    // two of them turn autocommit off and on
	}
}
