package password

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestAPasswordEndsWithItsLine(t *testing.T) {
	for _, text := range []string{"p ", "p \r\nmore", "\ufeffp \n", "\xff\xfep\x00 \x00\r\x00\n\x00"} {
		if got, err := firstLine(strings.NewReader(text)); got != "p " || err != nil {
			t.Errorf("%q: got %q, %v, want p and a blank", text, got, err)
		}
	}
	if _, err := firstLine(strings.NewReader(strings.Repeat("p", maxPassword+1))); err == nil {
		t.Error("a line above the limit: got no error, want one")
	}
}

func TestAPasswordNeedsNoEndOfItsPipe(t *testing.T) {
	for text, want := range map[string]string{"p\n": "p", "\n": "", "\xff\xfe\x0a\x01\n\x00": "\u010a", "\xfe\xff\x00p\x00\n": "p"} {
		pipe := io.MultiReader(iotest.OneByteReader(strings.NewReader(text)), iotest.ErrReader(errors.New("a read that would block")))
		if got, err := firstLine(pipe); got != want || err != nil {
			t.Errorf("%q: got %q and %v, want %q", text, got, err, want)
		}
	}
}
