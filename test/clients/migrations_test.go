package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAlembicKeepsTheFenceTableWithTheSettingOfTheGuide(t *testing.T) {
	t.Parallel()
	setting := blocks(t, "guides/frameworks.md", "python", "def include_name")[0]
	for _, tt := range []struct {
		name, argument string
		dropped        bool
	}{
		{"with the setting", "include_name=include_name, ", false},
		{"without it", "", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db, url := emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
			_, err := db.Exec(output(t, exec.Command(pawl, "fence", "sql", "--dialect", "postgres")) + "CREATE TABLE obsolete (id int)")
			must(t, err)
			dir := t.TempDir()
			alembic := func(args ...string) {
				cmd := exec.CommandContext(t.Context(), testserver.Conda(t, "python-fastapi", "alembic"), args...)
				cmd.Dir = dir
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
			alembic("revision", "--autogenerate")
			alembic("upgrade", "head")

			for table, want := range map[string]bool{"pawl_fence": tt.dropped, "obsolete": true} {
				var dropped bool
				must(t, db.QueryRow("SELECT to_regclass($1) IS NULL", table).Scan(&dropped))
				if dropped != want {
					t.Errorf("%s: got dropped %v, want %v", table, dropped, want)
				}
			}
		})
	}
}
