package redis

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var writeScripts = flag.Bool("write-scripts", false, "write the scripts into the Node package")

// The package gets the scripts as source code, because a bundler would leave a .lua file behind.
func TestTheNodePackageHasTheseScripts(t *testing.T) {
	const (
		path    = "../clients/node/src/redis/scripts.ts"
		command = "go test ./redis -run TheseScripts -write-scripts"
	)
	var want strings.Builder
	fmt.Fprintf(&want, "// Code generated from redis/scripts by %s. DO NOT EDIT.\n", command)
	want.WriteString("// The source of a script is its head, a newline and its body.\nexport const SCRIPTS = {\n")
	for _, s := range []struct {
		name string
		*script
	}{
		{"take", takeScript}, {"leave", leaveScript}, {"acquire", acquireScript}, {"renew", renewScript},
		{"release", releaseScript}, {"inspect", inspectScript}, {"current", currentScript}, {"rights", rightsScript},
		{"greet", greetScript}, {"beat", beatScript}, {"left", leftScript}, {"stay", stayScript}, {"revoke", revokeScript},
	} {
		head, body, _ := strings.Cut(s.source(), "\n")
		bareHead, bareBody, _ := strings.Cut(s.bare, "\n")
		if bareBody != body {
			t.Fatalf("%s: got two forms that differ after the first line, want one body", s.name)
		}
		fmt.Fprintf(&want, "  %s: {\n    flagged: { sum: %q, head: %s },\n    flagless: { sum: %q, head: %s },\n    body: %s,\n  },\n",
			s.name, s.sum, jsString(head), s.bareSum, jsString(bareHead), jsString(body))
	}
	want.WriteString("};\n")
	if *writeScripts {
		if err := os.WriteFile(path, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := os.ReadFile(path); string(got) != want.String() {
		t.Errorf("%s is out of date: run %s", path, command)
	}
}

func jsString(s string) []byte {
	text, _ := json.Marshal(s) // marshalling a string can't fail
	return text
}
