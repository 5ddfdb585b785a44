package visitor_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The guide to restarts has two terminals, of which the second restarts Redis. Only the port is another.
func TestTheRestartGuideShowsRealOutput(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the CLI, and waits for the full pause")
	}
	t.Parallel()
	testserver.Require(t, "redis", "redis-server", "redis-cli")
	bin, port := t.TempDir(), testserver.FreePort(t)
	if err := testserver.BuildCLI(bin); err != nil {
		t.Fatal(err)
	}
	// A reader types slowly enough for the server to start.
	awaitServer := "until redis-cli -p " + port + " PING >/dev/null 2>&1; do sleep 0.1; done\n"
	shown := make(map[string][]string)
	for _, b := range blocks(read(t, "../..", "docs/guides/restarts.md")) {
		shown[b.lang] = append(shown[b.lang], strings.NewReplacer("6399", port, "&\n", "&\n"+awaitServer).Replace(b.text))
	}
	commands, outputs := shown["sh"], shown["text"]
	if len(commands) != 3 || len(outputs) != 2 {
		t.Fatalf("got %d blocks of commands and %d outputs, want 3 and 2", len(commands), len(outputs))
	}
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
	first, second := openTerminal(t, t.TempDir(), env), openTerminal(t, t.TempDir(), env)

	first.start(strings.TrimSpace(commands[0]) + ` || echo "exit code $?"` + "\n")
	first.await("working\n")
	second.run(commands[1])
	if got := first.await(`exit code \d+\n`); got != "exit code 79\n" {
		t.Errorf("got %q, want 79", got)
	}
	wantLines(t, first.screen.String(), outputs[0])

	second.run(commands[2])
	wantLines(t, second.screen.String(), outputs[1])
	for _, b := range blocks(read(t, "../..", "docs/guides/troubleshooting.md")) {
		if b.mark == "<!-- printed after a restart -->" {
			wantLines(t, second.screen.String(), b.text)
		}
	}
}

// wantLines looks for the lines that a page shows in screen, in their order. A stall or the shell can
// add others.
func wantLines(t *testing.T, screen, shown string) {
	t.Helper()
	rest := screen
	for line := range strings.Lines(shown) {
		at := regexp.MustCompile(sample(line)).FindStringIndex(rest)
		if at == nil {
			t.Errorf("got\n%swant the line\n%s", screen, line)
			return
		}
		rest = rest[at[1]:]
	}
}
