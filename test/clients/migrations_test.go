package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

func TestAlembicKeepsTheFenceTableWithTheSettingOfTheGuide(t *testing.T) {
	t.Parallel()
	setting := blocks(t, "guides/python.md", "python", "def include_name")[0]
	for _, tt := range []struct {
		name, argument string
		dropped        bool
	}{
		{"with the setting", "include_name=include_name, ", false},
		{"without it", "", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db, url := emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
			_, err := db.Exec("CREATE TABLE obsolete (id int)")
			must(t, err)
			dir := t.TempDir()
			alembic := func(args ...string) {
				cmd := exec.CommandContext(t.Context(), testserver.Conda(t, "python-fastapi", "alembic"), args...)
				cmd.Dir, cmd.Env = dir, python(t, "python-fastapi").Env
				output(t, cmd)
			}
			alembic("init", "--template", "async", "migrations")
			edit := func(name string, pairs ...string) {
				text, err := os.ReadFile(filepath.Join(dir, name))
				must(t, err)
				must(t, os.WriteFile(filepath.Join(dir, name), []byte(change(t, string(text), pairs...)), 0o644))
			}
			edit("alembic.ini", "driver://user:pass@localhost/dbname", strings.Replace(url, "postgres:", "postgresql+asyncpg:", 1))
			edit("migrations/env.py",
				"target_metadata = None", "from sqlalchemy import MetaData\ntarget_metadata = MetaData()\n"+setting,
				"context.configure(connection=", "context.configure("+tt.argument+"connection=")
			save(t, dir, "# migrations/versions/first.py\nimport pawlock\nfrom alembic import op\nrevision, down_revision = 'first', None\n"+
				blocks(t, "guides/python.md", "python", "def upgrade")[0])
			alembic("upgrade", "head")
			alembic("revision", "--autogenerate")
			alembic("upgrade", "head")

			for table, want := range map[string]bool{"pawl_fence": tt.dropped, "pawl_lock": tt.dropped, "obsolete": true} {
				var dropped bool
				must(t, db.QueryRow("SELECT to_regclass($1) IS NULL", table).Scan(&dropped))
				if dropped != want {
					t.Errorf("%s: got dropped %v, want %v", table, dropped, want)
				}
			}
		})
	}
}

func TestPythonCreatesTheSameLockTablesAsGo(t *testing.T) {
	t.Parallel()
	commentsAndSpaces := regexp.MustCompile(`--.*|\s`)
	for _, dialect := range []sqlstore.Dialect{sqlstore.PostgreSQL, sqlstore.MySQL, sqlstore.SQLite} {
		got := output(t, python(t, "python-oldest", "-c", "import pawlock, sys; print(*pawlock.lock_tables(sys.argv[1]), '', sep=';')", string(dialect)))
		want := sqlstore.Migration(dialect)
		if commentsAndSpaces.ReplaceAllString(got, "") != commentsAndSpaces.ReplaceAllString(want, "") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestPythonsErrorForAMissingLockTableNamesItsOwnFunction(t *testing.T) {
	t.Parallel()
	_, url := onPostgres(t)
	out, err := python(t, "python-oldest", "-c", "import pawlock, sys; pawlock.Client(sys.argv[1], program=sys.argv[2]).mutex('k').acquire()", url, pawl).CombinedOutput()
	if got := string(out); err == nil || !strings.Contains(got, "pawlock.lock_tables") || strings.Contains(got, "sqlstore.Migrate") {
		t.Errorf("got %s and %v, want advice for Python", got, err)
	}
}
