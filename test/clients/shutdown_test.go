package clients

import (
	"fmt"
	"os/exec"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func TestTheShutdownSamplesFreeTheKeyOnSIGTERM(t *testing.T) {
	t.Parallel()
	sample := func(t *testing.T, lang string, pairs ...string) string {
		return change(t, sampleWith(t, lang, "SIGTERM"), pairs...)
	}
	for name, command := range map[string]func(*testing.T, string) *exec.Cmd{
		"python": func(t *testing.T, store string) *exec.Cmd {
			return python(t, "python-oldest", "-uc", sample(t, "python", documented, store)+"    import time\n    while True: time.sleep(0.01)")
		},
		"node": func(t *testing.T, store string) *exec.Cmd {
			return besideIORedis(t, sample(t, "js", documented, store, `42"); //`, `42"); await new Promise((_, fail) => (stop.signal.onabort = () => fail(stop.signal.reason))); //`))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := startOnRedis(t)
			cmd := command(t, store)
			s := startScript(t, cmd)
			s.await("updating")
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			polltest.Until(t, "the sample exits", s.ended.Load)
			if got, want := fmt.Sprint(s.err), "exit status 143"; got != want {
				t.Errorf("got %s for interrupted work, want %s", got, want)
			}
			output(t, exec.Command(pawl, "run", "--url", store, "-n", "invoice/42", "--", "true"))
		})
	}
}
