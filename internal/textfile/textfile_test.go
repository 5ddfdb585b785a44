package textfile

import "testing"

func TestTextIsTheSameHoweverItWasSaved(t *testing.T) {
	for _, saved := range []string{"a\n", "a\r\n", "a\r", "\ufeffa\n", "\xff\xfea\x00\n\x00", "\xfe\xff\x00a\x00\n"} {
		if got := Decode([]byte(saved)); got != "a\n" {
			t.Errorf("%q: got %q, want a line with a", saved, got)
		}
	}
}
