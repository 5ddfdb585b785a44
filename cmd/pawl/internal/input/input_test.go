package input

import (
	"os"
	"testing"
)

func TestPathKeepsTheNameOfAFileThatExists(t *testing.T) {
	name := t.TempDir() + "/state"
	if got := Path(name + "\r"); got != name {
		t.Errorf("got %q, want %q", got, name)
	}
	if err := os.WriteFile(name+"\r", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := Path(name + "\r"); got != name+"\r" {
		t.Errorf("got %q, want the file that exists", got)
	}
}

func TestLookalikes(t *testing.T) {
	for name, want := range map[string]string{"a b": "a b", "ü": "ü", "u\u0308": "ü", "a\r": "a", "\ufeffa": "a", "a\r/b": "a/b", "a\u00a0": "a"} {
		if got, why := Lookalike(name); got != want || (why == "") != (name == want) {
			t.Errorf("%q: got %q, %q, want %q", name, got, why, want)
		}
	}
}

func TestOnlyAPairOfQuotesIsDropped(t *testing.T) {
	for s, want := range map[string]string{"\"/a b\"\r": "/a b", `'30s'`: "30s", `"a" "b"`: `"a" "b"`, `"a'`: `"a'`, `"`: `"`, `""`: `""`} {
		if got := Path(s); got != want {
			t.Errorf("%q: got %q, want %q", s, got, want)
		}
	}
}

func TestTextIsTheSameHoweverItWasSaved(t *testing.T) {
	for _, saved := range []string{"a\n", "a\r\n", "a\r", "\ufeffa\n", "\xff\xfea\x00\n\x00", "\xfe\xff\x00a\x00\n"} {
		if got := Text(saved); got != "a\n" {
			t.Errorf("%q: got %q, want a line with a", saved, got)
		}
	}
}
