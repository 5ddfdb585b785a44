package clients

import (
	"os"
	"strings"
	"testing"
)

// The project has the guide's files, and testdata/application for what the guide leaves to its reader.
func TestTheSignalHandlerAndTheMailOfTheDjangoGuide(t *testing.T) {
	t.Parallel()
	requireModule(t, "django")
	cmd := python(t, debian, "-m", "django", "test", "--settings", "settings")
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Env, "DJANGO_SETTINGS_MODULE=settings")
	must(t, os.CopyFS(cmd.Dir, os.DirFS("testdata/application")))
	for _, code := range blocks(t, "guides/django.md", "python", "# shop/") {
		save(t, cmd.Dir, code)
	}

	if out := output(t, cmd); !strings.Contains(out, "Ran 7 tests") {
		t.Errorf("got %s, want three tests of the signal handler, and four of the e-mail and the tables", out)
	}
}
