package rules_test

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl"
)

// aliased are the structs of package driver that package pawl exports as aliases.
var aliased = []any{pawl.Holder{}, pawl.State{}, pawl.Notice{}, pawl.HeldError{}, pawl.LostError{}, pawl.FieldError{}}

var (
	alias  = regexp.MustCompile(`((?://.*\n)*)type (\w+) = driver\.\w+\n`)
	listed = regexp.MustCompile(`(?m)^//\t([\w.]+) +(\S+) +// `)
)

// `go doc pawl.Holder` shows the alias's comment but not its fields, so the comment must list them. It
// may omit those of an embedded struct.
func TestCommentsOfAliasesListTheirFields(t *testing.T) {
	comments := make(map[string]string)
	files, err := filepath.Glob("../../*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range alias.FindAllStringSubmatch(string(text), -1) {
			comments[m[2]] = m[1]
		}
	}
	if len(comments) != len(aliased) {
		t.Errorf("got %d aliases in the source, and %d here: add the new one", len(comments), len(aliased))
	}
	for _, v := range aliased {
		of := reflect.TypeOf(v)
		fields := make(map[string]bool)
		for _, m := range listed.FindAllStringSubmatch(comments[of.Name()], -1) {
			fields[m[1]] = true
			if got := typeOf(of, m[1]); got != m[2] {
				t.Errorf("%s.%s is listed as %s, and is %q", of.Name(), m[1], m[2], got)
			}
		}
		for i := range of.NumField() {
			if f := of.Field(i); !f.Anonymous && !fields[f.Name] {
				t.Errorf("the comment of %s does not list its field %s", of.Name(), f.Name)
			}
		}
	}
}

// typeOf returns a field's type as package pawl spells it, or "" if there is no such field. The path
// may name a nested field, such as Grant.Token.
func typeOf(t reflect.Type, path string) string {
	for name := range strings.SplitSeq(path, ".") {
		f, ok := t.FieldByName(name)
		if !ok {
			return ""
		}
		t = f.Type
	}
	return strings.ReplaceAll(t.String(), "driver.", "")
}
