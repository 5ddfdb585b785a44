package measure

import (
	"testing"
)

func TestAClassSteersNoTerminal(t *testing.T) {
	if got, _ := NewClasses(nil).Of("ü\x1b[2J\u202e\u009b\xff/42"); got != "ü\ufffd[2J\ufffd\ufffd\ufffd" {
		t.Errorf("got %q", got)
	}
}
