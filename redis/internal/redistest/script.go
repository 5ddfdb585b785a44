package redistest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var includePattern = regexp.MustCompile(`include '[^']+'`)

// Script returns the source of the script name, with its includes. dir is the path of redis/scripts.
func Script(t *testing.T, dir, name string) string {
	read := func(name string) string {
		path := filepath.Join(dir, name)
		if os.Getenv("PAWL_TEST_MUTATED_NAME") == "redis/scripts/"+name { // set by make mutants
			path = os.Getenv("PAWL_TEST_MUTATED_FILE")
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	return includePattern.ReplaceAllStringFunc(read(name+".lua"), func(include string) string {
		return read(strings.Split(include, "'")[1])
	})
}
