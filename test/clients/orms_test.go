package clients

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var prismaVersion = flag.String("prisma", "", "install this `version` of Prisma, such as 7.10.1, and fence its transactions")

func TestPythonFencesTheTransactionsOfORMs(t *testing.T) {
	t.Parallel()
	t.Run("newest", func(t *testing.T) {
		cmd := python(t, "python-orms", "orms.py")
		cmd.Args = append(cmd.Args, emptyDatabases(t)...)
		output(t, cmd)
	})
	t.Run("Debian", func(t *testing.T) { // Debian 12 has SQLAlchemy 1.4
		for _, module := range []string{"sqlalchemy", "psycopg2", "pymysql"} {
			requireModule(t, module)
		}
		cmd := python(t, debian, "orms.py")
		cmd.Args = append(cmd.Args, emptyDatabases(t)...)
		cmd.Args = append(cmd.Args, "ORMs.test_sqlalchemy", "ORMs.test_a_connection_without_begin")
		output(t, cmd)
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
	_, source := emptyDatabase(t, fencesql.PostgreSQL, "LATIN1")
	runAndCheckTypes(t, filepath.Join(dir, "prisma.mts"), source)
}

// emptyDatabases returns the addresses of a PostgreSQL, a MySQL and a SQLite database. LATIN1
// lacks a character of one key, so fence must recognize that error behind the ORM's own.
func emptyDatabases(t *testing.T) (sources []string) {
	for _, dialect := range []fencesql.Dialect{fencesql.PostgreSQL, fencesql.MySQL, fencesql.SQLite} {
		_, source := emptyDatabase(t, dialect, "LATIN1")
		sources = append(sources, source)
	}
	return sources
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
