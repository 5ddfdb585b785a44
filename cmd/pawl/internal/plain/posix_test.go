//go:build unix

package plain_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

func TestAQuotedWordStaysTextInEveryShell(t *testing.T) {
	words := []string{
		"x\t'; echo ran; #", "x\u00a0'; echo ran; #", `x\'; echo ran; #`, `x\`, "a\nb", "-n\x1b%s\"!$(echo ran)`echo ran`", "\xff7",
		"x'; echo ran; #\n",
	}
	for _, shell := range []string{"sh", "bash", "zsh", "fish"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip("needs " + shell)
			}
			for _, word := range words {
				quoted := []string{plain.ShellLiteral(word), plain.POSIXShell(word)}
				if plain.Text(quoted[1]) != quoted[1] {
					t.Errorf("got %q, want printable text", quoted[1])
				}
				if strings.HasSuffix(word, "\n") && shell != "bash" {
					quoted = quoted[:1]
				}
				for _, q := range quoted {
					cmd := exec.Command(shell, "-c", "printf %s "+q)
					cmd.Env = append(cmd.Environ(), "HOME="+t.TempDir())
					if got, err := cmd.Output(); err != nil || string(got) != word {
						t.Errorf("%s: got %q and %v, want %q", q, got, err, word)
					}
				}
			}
		})
	}
}
