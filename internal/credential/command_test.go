//go:build unix

package credential_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/credential"
)

func TestALaterCommandMayWriteToStandardError(t *testing.T) {
	const variable = "CREDENTIAL_TEST_FETCH"
	if os.Getenv(variable) != "" {
		out, err := credential.Command(t.Context(), "sh", "-c", "echo notice >&2 && echo keys").Output()
		fmt.Printf("%q %v\n", out, err)
		return
	}
	reader, unread, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer unread.Close()
	reader.Close()
	var messages strings.Builder
	for _, hasReader := range []bool{true, false} {
		program := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		program.Env, program.Stderr = append(os.Environ(), variable+"=1"), unread
		if hasReader {
			program.Stderr = &messages
		}
		if out, err := program.Output(); err != nil || !strings.Contains(string(out), `"keys\n" <nil>`) {
			t.Errorf("with a reader: %v: got %q, %v, want the keys", hasReader, out, err)
		}
	}
	if !strings.Contains(messages.String(), "notice\n") {
		t.Errorf("the reader got %q, want the command's notice", messages.String())
	}
}
