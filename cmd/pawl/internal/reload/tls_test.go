package reload

import (
	"os"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/textfile"
)

func TestALargeCertificateIsRefused(t *testing.T) {
	name := t.TempDir() + "/large.pem"
	if err := os.WriteFile(name, make([]byte, textfile.MaxPEM+1), 0o600); err != nil {
		t.Fatal(err)
	}
	_, load := TLS(name, name)
	if err := load(); err == nil || !strings.Contains(err.Error(), "4 MiB") {
		t.Errorf("got %v, want the limit", err)
	}
}
