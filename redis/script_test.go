package redis_test

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// readScripts returns the scripts as servers get them.
func readScripts(t *testing.T) map[string]string {
	scripts := redis.Sources()
	paths, err := filepath.Glob("scripts/*.lua")
	if err != nil || len(paths) != len(scripts)+1 { // and prelude.lua
		t.Fatalf("scripts: got %q, %v, want %d and the prelude", paths, err, len(scripts))
	}
	return scripts
}

func TestScriptHeadersDocumentWhatIsUsed(t *testing.T) {
	for name, source := range readScripts(t) {
		if !strings.HasSuffix(source, "\n") {
			t.Errorf("%s does not end with a newline", name)
		}
		for _, list := range []string{"KEYS", "ARGV"} {
			documented, used := 0, 0
			number := regexp.MustCompile(list + `\[(\d+)\]`)
			for _, line := range strings.Split(source, "\n") {
				code, comment, _ := strings.Cut(line, "--")
				for _, m := range number.FindAllStringSubmatch(code, -1) {
					n, _ := strconv.Atoi(m[1])
					used = max(used, n)
				}
				if m := regexp.MustCompile(`^ ` + list + `\[(\d+)\] +\S`).FindStringSubmatch(comment); m != nil {
					n, _ := strconv.Atoi(m[1])
					if n != documented+1 {
						t.Errorf("%s documents %s[%d] after %s[%d]", name, list, n, list, documented)
					}
					documented = n
				}
			}
			if list == "KEYS" && documented == 0 || used != documented {
				t.Errorf("%s: %s up to %d are used, up to %d documented", name, list, used, documented)
			}
		}
	}
}

func TestScriptSyntax(t *testing.T) {
	luac, err := exec.LookPath("luac5.1")
	if err != nil {
		testserver.Miss(t, "lua", "luac5.1 is not installed")
	}
	for name, source := range readScripts(t) {
		flags, body, _ := strings.Cut(source, "\n")
		short := name == "take.lua" || name == "leave.lua" // to read flags takes a server as long as a command
		short = short || name == "whole.lua"               // with flags it could not leave its slot
		if strings.HasPrefix(flags, "#!lua") == short {
			t.Errorf("%s begins with %q, want script flags: %v", name, flags, !short)
		}
		cmd := exec.Command(luac, "-p", "-")
		cmd.Stdin = strings.NewReader(body)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", name, err, out)
		}
		cmd = exec.Command(luac, "-l", "-p", "-")
		cmd.Stdin = strings.NewReader(body)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatal(err)
		}
		for _, global := range regexp.MustCompile(`SETGLOBAL.*`).FindAllString(string(out), -1) {
			t.Errorf("%s sets a global variable, which Redis refuses: %s", name, global)
		}
	}
}
