package visitor_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// TestWhatToWriteInsteadCompilesAndRuns takes everything of pawl in docs/guides/migrating.md: the
// Go code has to compile, and the commands have to run.
func TestWhatToWriteInsteadCompilesAndRuns(t *testing.T) {
	const repo = "../.."
	doc := read(t, repo, "docs/guides/migrating.md")
	ours := regexp.MustCompile("`((?:client|lease|errors|pawl)\\.[^`]+|Options\\.[^`]+|(?:pawl|trap) [^`]+)`")
	program, script := instead, "set -e\nexec 2>&1\n"
	names, commands := 0, 0
	number, section := 0, ""
	for line := range strings.Lines(doc) {
		number++
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			section = strings.TrimSpace(heading)
		}
		if section == "Python and Node" {
			continue // its names are not Go, and test/clients runs its samples
		}
		for _, m := range ours.FindAllStringSubmatch(line, -1) {
			code := strings.ReplaceAll(m[1], `\|`, "|") // undo the escaping in Markdown tables
			if strings.HasPrefix(code, "pawl ") || strings.HasPrefix(code, "trap ") {
				commands++
				// Run each command in its own shell, because a lock may last until its shell exits.
				script += fmt.Sprintf("echo migrating.md:%d\nbash <<'END'\n%s\nEND\n", number, code)
				continue
			}
			names++
			if option, ok := strings.CutPrefix(code, "Options."); ok {
				code = "pawl.Options{}." + option
			}
			program += fmt.Sprintf("\n//line migrating.md:%d\nfunc() { use(%s) }()\n", number, code)
		}
	}
	for _, b := range blocks(doc) {
		if b.lang == "go" && strings.Contains(b.text, "client.") {
			program += fmt.Sprintf("\nuse(func() error {\n//line migrating.md:%d\n%s})\n", b.line, b.text)
		}
	}
	if names < 20 || commands < 10 {
		t.Fatalf("got %d names and %d commands: this test does not look where it should", names, commands)
	}

	bin := t.TempDir()
	main := filepath.Join(bin, "main.go")
	if err := os.WriteFile(main, []byte(program+"}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	run(t, repo, nil, "go", "build", "-o", os.DevNull, main)

	if err := testserver.BuildCLI(bin); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"nightly.sh", "deploy.sh", "a", "b"} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	locks := "file://" + t.TempDir()
	run(t, bin, []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "PAWL_URL=" + locks},
		"bash", "-c", strings.ReplaceAll(script, "file:///var/lib/locks", locks))
	t.Run("from one store to another", func(t *testing.T) { holdBothLocks(t, bin) })
}

// instead is the start of a program that declares the variables which the document's samples use.
const instead = `package main

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl"
)

func use(...any) {}

func work(context.Context) error { return errors.ErrUnsupported }

func main() {
	const key, holder, why, n, d = "key", "holder", "why", 3, time.Second
	var (
		ctx    context.Context
		client *pawl.Client
		lease  *pawl.Lease
		locks  []*pawl.Lock
		err    error
		tick   time.Time
		f      func(context.Context, *pawl.Lease) error
	)
	use(ctx, client, lease, locks, err, f)
	if client == nil {
		return // to compile it is enough
	}
`
