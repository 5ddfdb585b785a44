package clients

import (
	"flag"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var prismaVersion = flag.String("prisma", "", "install this `version` of Prisma, such as 7.10.1, and fence its transactions")

func TestPythonFencesTheTransactionsOfORMs(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, which string, tests ...string) {
		cmd := python(t, which, "orms.py")
		cmd.Args = slices.Concat(cmd.Args, emptyDatabases(t), tests)
		output(t, cmd)
	}
	t.Run("newest", func(t *testing.T) { run(t, "python-orms", "ORMs") })
	t.Run("SQLModel", func(t *testing.T) { run(t, "python-sqlmodel") }) // with SQLAlchemy 2.0 and asyncpg 0.27
	t.Run("Debian", func(t *testing.T) {                                // Debian 12 has SQLAlchemy 1.4
		for _, module := range []string{"sqlalchemy", "psycopg2", "pymysql"} {
			requireModule(t, module)
		}
		run(t, debian, "ORMs.test_sqlalchemy", "ORMs.test_a_connection_without_begin")
	})
}

func TestNodeFencesTheTransactionsOfORMs(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	dir := ormProject(t)
	must(t, os.Symlink(npmPackage(t, "clients-orms", ""), filepath.Join(dir, "node_modules")))
	runAndCheckTypes(t, filepath.Join(dir, "orms.mts"), emptyDatabases(t)...)
}

func TestNodeFencesAPrismaTransaction(t *testing.T) {
	if *prismaVersion == "" {
		t.Skip("Prisma is a large download: give -prisma=7.10.1")
	}
	dir := ormProject(t)
	install := exec.CommandContext(t.Context(), "bash", "-ec", `echo {} >package.json
		npm install --ignore-scripts --no-audit --prefer-offline {prisma,@prisma/client,@prisma/adapter-pg}@"$0"
		node_modules/.bin/prisma generate`, *prismaVersion)
	// No telemetry, and no download of the engine for migrations, which generate does not use.
	install.Dir, install.Env = dir, append(os.Environ(), "CHECKPOINT_DISABLE=1", "PRISMA_SCHEMA_ENGINE_BINARY=/usr/bin/true")
	output(t, install)
	runAndCheckTypes(t, filepath.Join(dir, "prisma.mts"), serializableDatabase(t))
}

// emptyDatabases returns the addresses of a PostgreSQL, a MySQL and a SQLite database.
func emptyDatabases(t *testing.T) []string {
	_, mysql := emptyDatabase(t, fencesql.MySQL, "")
	_, sqlite := emptyDatabase(t, fencesql.SQLite, "")
	return []string{serializableDatabase(t), mysql, sqlite}
}

// serializableDatabase returns the address of a PostgreSQL database that defaults to SERIALIZABLE.
// LATIN1 lacks a character of one key, so fence must recognize that error behind the ORM's own.
func serializableDatabase(t *testing.T) string {
	db, source := emptyDatabase(t, fencesql.PostgreSQL, "LATIN1")
	_, err := db.Exec("ALTER DATABASE " + path.Base(source) + " SET default_transaction_isolation = serializable")
	must(t, err)
	return source
}

// ormProject returns a copy of clients/node/test/orms, whose parent folder has the installed package.
func ormProject(t *testing.T) string {
	installed, parent := node(t).Dir, t.TempDir()
	must(t, os.Symlink(filepath.Join(installed, "node_modules"), filepath.Join(parent, "node_modules")))
	dir := filepath.Join(parent, "orms")
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(installed, "orms"))))
	return dir
}

func runAndCheckTypes(t *testing.T, file string, args ...string) {
	t.Helper()
	output(t, newest(t, node(t, append([]string{file}, args...)...)))
	output(t, node(t, npmPackage(t, "clients", "typescript/bin/tsc"), "--strict", "--noEmit", "--skipLibCheck", "--allowImportingTsExtensions",
		"--target", "es2022", "--module", "node16", "--typeRoots", npmPackage(t, "clients", "@types"), "--types", "node", file))
}
