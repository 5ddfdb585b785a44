package clients

import (
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestTheShutdownSamplesFreeTheKeyOnSIGTERM(t *testing.T) {
	t.Parallel()
	sample := func(t *testing.T, lang string, pairs ...string) string {
		all := blocks(t, "reference/clients.md", lang, "import")
		i := slices.IndexFunc(all, func(code string) bool { return strings.Contains(code, "SIGTERM") })
		if i < 0 {
			t.Fatalf("got no %s sample with SIGTERM, want one", lang)
		}
		return change(t, all[i], pairs...)
	}
	for name, command := range map[string]func(*testing.T, string) *exec.Cmd{
		"python": func(t *testing.T, store string) *exec.Cmd {
			return python(t, "python-oldest", "-uc", sample(t, "python", documented, store)+"    import time\n    while True: time.sleep(0.01)")
		},
		"node": func(t *testing.T, store string) *exec.Cmd {
			return besideIORedis(t, sample(t, "js", documented, store, "// return early", "await new Promise((done) => (stop.signal.onabort = done)); //"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := startOnRedis(t)
			cmd := command(t, store)
			s := startScript(t, cmd)
			s.await("paying")
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			s.succeeds()
			output(t, exec.Command(pawl, "run", "--url", store, "-n", "invoice/42", "--", "true"))
		})
	}
}
