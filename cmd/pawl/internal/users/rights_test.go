package users

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/serve"
)

func fileWith(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestRights(t *testing.T) {
	users := fileWith(t, "ci:0123456789abcdef0123")
	for text, want := range map[string]string{
		"ci: locker a/ b:":                   `locker ["a/" "b:"]`,
		"\ufeffci :Locker\ta#/ # team's\r\n": `locker ["a#/"]`,
		`ci: viewer "a, b*" "#"`:             `viewer ["a, b*" "#"]`,
		"*: viewer x/\nci: operator":         `operator [""]`,
		"*: viewer x/":                       `viewer ["x/"]`,
		"":                                   "lists no users",
		"ci locker":                          "line 1 is not",
		"\nci: admin":                        "line 2 is not",
		"ci: locker a/*":                     "line 1 has a *",
		"ci: locker a/,b/":                   "a comma",
		`ci: locker "a`:                      "stray quote",
		`ci: locker ""`:                      "empty prefix",
		"ci: locker M\xfc":                   "not UTF-8",
		"ci: viewer\nci: locker":             "line 2 repeats a user name",
		"*: operator\ncl: viewer":            "correct line 2",
	} {
		l, err := Load(Config{File: users, Rights: fileWith(t, text)})
		if err == nil {
			err = l.Mismatch()
		}
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%v %q", l.rightsOf("ci").role, l.Prefixes("ci"))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func FuzzRights(f *testing.F) {
	f.Add(`locker a/ "b \" c" # d`)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := parseRights(text)
		if err == nil && (r.role == serve.None || len(r.prefixes) == 0 || len(r.prefixes) > 1 && slices.Contains(r.prefixes, "")) {
			t.Errorf("%q: got %+v", text, r)
		}
	})
}

func TestALongLineIsNotCopiedForEachWord(t *testing.T) {
	line := strings.Repeat("tenant/ ", 10000)
	if got := testing.AllocsPerRun(1, func() { _, _ = split(line) }); got > 100 {
		t.Errorf("got %v allocations for 10,000 prefixes, want only those of the result", got)
	}
}
