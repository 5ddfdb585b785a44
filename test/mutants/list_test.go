package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	nameLine    = "a.go: sum: minus\n"
	changeLines = "- \"a + b\"\n+ \"a - b\"\n"
	testLine    = "test . TestAdd/small\n"
	oneMutant   = nameLine + changeLines + testLine
)

func TestAListYieldsItsMutants(t *testing.T) {
	minus := mutant{"sum: minus", "a.go", []change{{"a + b", "a - b"}}, suite{".", "TestAdd/small"}}
	twoChanges := minus
	twoChanges.changes = []change{{"a + b", "a - b"}, {"\tcheck()\n", ""}}

	for _, test := range []struct {
		name, text string
		want       []mutant
	}{
		{"empty", "", nil},
		{"no final newline", strings.TrimSpace(oneMutant), []mutant{minus}},
		{"comments and blank lines", "# why\n\n" + oneMutant + "\n#\n" + oneMutant, []mutant{minus, minus}},
		{"two changes", nameLine + changeLines + `- "\tcheck()\n"` + "\n+ \"\"\n" + testLine, []mutant{twoChanges}},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := parseList("core.txt", test.text)
			if err != nil || !reflect.DeepEqual(got, test.want) {
				t.Errorf("got %+v, %v, want %+v", got, err, test.want)
			}
		})
	}
}

var malformedLists = []struct{ name, text, want string }{
	{"new text without old text", nameLine + "+ \"b\"\n" + testLine, `core.txt:2: got "+ \"b\"", want - "OLD TEXT"`},
	{"two new texts", nameLine + changeLines + "+ \"b\"\n" + testLine, "core.txt:4: got"},
	{"old text without new text", nameLine + "- \"a\"\n" + testLine, "core.txt:3: got"},
	{"two old texts", nameLine + "- \"a\"\n" + changeLines + testLine, "core.txt:3: got"},
	{"empty old text", nameLine + "- \"\"\n", "core.txt:2: the old text is empty"},
	{"unquoted old text", nameLine + "- a\n", "core.txt:2: got a, want a Go string literal"},
	{"unquoted new text", nameLine + "- \"a\"\n+ b\n", "core.txt:3: got b, want a Go string literal"},
	{"no change", nameLine + testLine, "core.txt:2: got"},
	{"no test before the next mutant", nameLine + changeLines + oneMutant, "core.txt:4: got"},
	{"no test at the end", oneMutant + "\n" + nameLine + changeLines, `core.txt:6: "sum: minus" is incomplete`},
	{"test without a directory", nameLine + changeLines + "test TestAdd\n", `core.txt:4: got "TestAdd" after test`},
	{"change outside a mutant", oneMutant + changeLines, "core.txt:5: got"},
	{"no name", "a.go:\n", "core.txt:1: the mutant has no name"},
	{"no file", ": minus\n", `core.txt:1: got the file ""`},
	{"file outside the repository", "../a.go: minus\n", `core.txt:1: got the file "../a.go"`},
}

func TestAMalformedListIsRejectedWithItsLine(t *testing.T) {
	for _, test := range malformedLists {
		t.Run(test.name, func(t *testing.T) {
			_, err := parseList("core.txt", test.text)
			if err == nil || !strings.HasPrefix(err.Error(), test.want) {
				t.Errorf("got %v, want %s", err, test.want)
			}
		})
	}
}

func TestAMutantInTheListOfAnotherPackageIsRejected(t *testing.T) {
	_, err := readLists(fstest.MapFS{"lists/etcd.txt": {Data: []byte(oneMutant)}})
	if want := "move it to lists/core.txt"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// A list is rejected with a line, or has only complete mutants that survive being written and read.
func FuzzParseList(f *testing.F) {
	f.Add(oneMutant)
	for _, test := range malformedLists {
		f.Add(test.text)
	}
	position := regexp.MustCompile(`^core\.txt:[1-9]\d*: `)

	f.Fuzz(func(t *testing.T, text string) {
		list, err := parseList("core.txt", text)
		if err != nil {
			if !position.MatchString(err.Error()) {
				t.Fatalf("got %v, want an error with a file and a line", err)
			}
			return
		}

		var written strings.Builder
		for _, m := range list {
			if m.file == "" || m.name == "" || len(m.changes) == 0 || m.suite.test == "" {
				t.Fatalf("got %+v, want a complete mutant", m)
			}
			fmt.Fprintf(&written, "%s: %s\n", m.file, m.name)
			for _, c := range m.changes {
				fmt.Fprintf(&written, "- %q\n+ %q\n", c.from, c.to)
			}
			fmt.Fprintf(&written, "test %s %s\n", m.suite.dir, m.suite.test)
		}
		again, err := parseList("core.txt", written.String())
		if err != nil || !reflect.DeepEqual(again, list) {
			t.Fatalf("got %+v, %v, want %+v", again, err, list)
		}
	})
}
