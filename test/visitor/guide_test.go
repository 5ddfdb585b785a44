package visitor_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// runGuides runs every command of each guide in order, changing only the port.
func runGuides(t *testing.T, repo string) {
	testserver.Require(t, "redis", "redis-server", "redis-cli")
	testserver.Require(t, "etcd", "etcd")
	for _, guide := range []struct {
		name  string
		wants []string
	}{
		{"guides/redis-locks.md", []string{"my turn\n", "published with token 1"}},
		{"guides/redis-locks.pt-BR.md", []string{"minha vez\n", "publicado com o token 1"}},
	} {
		t.Run(guide.name, func(t *testing.T) {
			script, commands := "set -euo pipefail\ntrap 'redis-cli -p 6399 SHUTDOWN NOSAVE >/dev/null 2>&1 || true' EXIT\n", 0
			for _, b := range blocks(read(t, repo, "docs/"+guide.name)) {
				if b.lang == "sh" {
					script += b.text
					commands++
				}
			}
			if commands < 10 {
				t.Fatalf("got %d blocks of commands, want one for each step", commands)
			}
			out := run(t, repo, nil, "bash", "-c", strings.ReplaceAll(script, "6399", testserver.FreePort(t)))
			// redis-cli prints an empty line if the key is held, and 0 and 1 for the two EVAL commands.
			for _, want := range append(guide.wants, "OK\n\n", "OK\n0\n1\n") {
				if !strings.Contains(out, want) {
					t.Errorf("the commands print no %q:\n%s", want, out)
				}
			}
		})
	}
}

// TestTheReadmesAgree checks that each command of the Portuguese README is also in the English one,
// whose commands another test runs.
func TestTheReadmesAgree(t *testing.T) {
	english := read(t, "../..", "README.md")
	commands := 0
	for _, b := range blocks(read(t, "../../docs", "README.pt-BR.md")) {
		if commands++; !strings.Contains(english, b.text) {
			t.Errorf("README.pt-BR.md:%d: README.md has no such commands:\n%s", b.line, b.text)
		}
	}
	if commands == 0 {
		t.Error("got no commands at all: this test does not look where it should")
	}
}
