// Command mutants makes mistakes in a copy of the source, one at a time, and runs
// the suite that has to find each. It ends with 1 if one lives.
//
//	go run ./test/mutants              all of them
//	go run ./test/mutants -run nonce   those with a name that matches
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func main() {
	pattern := flag.String("run", "", "`pattern` of names")
	verbose := flag.Bool("v", false, "print what the suites say")
	flag.Parse()
	if err := run(*pattern, *verbose); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(pattern string, verbose bool) error {
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "pawl-mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := copyTree(dir, "."); err != nil {
		return err
	}
	sound := make(map[suite]bool) // without a mistake
	count, alive := 0, 0
	for _, m := range mutants() {
		if !wanted.MatchString(m.name) {
			continue
		}
		count++
		if !sound[m.suite] {
			if out, failed := m.suite.run(dir); failed != nil {
				return fmt.Errorf("%s fails without a mistake: %w\n%s", m.suite, failed, out)
			}
			sound[m.suite] = true
		}
		began := time.Now()
		killed, out, err := m.try(dir)
		if err != nil {
			return fmt.Errorf("%s: %w\n%s", m.name, err, out)
		}
		verdict := "killed by"
		if !killed {
			alive++
			verdict = "ALIVE after"
		}
		fmt.Printf("%-65s %5.1fs  %s %s\n", m.name, time.Since(began).Seconds(), verdict, m.suite)
		if verbose {
			fmt.Println(out)
		}
	}
	fmt.Printf("%d of %d killed\n", count-alive, count)
	if alive > 0 {
		return errors.New("a mistake that no suite finds: write the test that does")
	}
	return nil
}

// try makes the mistake, runs the suite, and takes the mistake back. It fails if that
// is no code, since then no test has judged it.
func (m mutant) try(dir string) (killed bool, out string, err error) {
	name := filepath.Join(dir, m.file)
	source, err := os.ReadFile(name)
	if err != nil {
		return false, "", err
	}
	mutated, err := m.apply(string(source))
	if err != nil {
		return false, "", err
	}
	if err := os.WriteFile(name, []byte(mutated), 0o666); err != nil {
		return false, "", err
	}
	defer func() { err = errors.Join(err, os.WriteFile(name, source, 0o666)) }()
	if filepath.Ext(name) == ".lua" { // which Redis would refuse, so that every test fails
		if out, failed := (suite{"redis", "TestScriptSyntax"}).run(dir); failed != nil {
			return false, out, errors.New("the mutant is no Lua")
		}
	}
	out, failed := m.suite.run(dir)
	if failed != nil && !strings.Contains(out, "--- FAIL: "+m.suite.test) {
		return false, out, fmt.Errorf("the test did not run to its end: %w", failed)
	}
	return failed != nil, out, nil
}

// apply returns source with the mistake. It fails if the code has moved on.
func (m mutant) apply(source string) (string, error) {
	for _, c := range m.changes {
		if n := strings.Count(source, c.from); n != 1 {
			return "", fmt.Errorf("%s has the text that is to be changed %d times, want once: adapt the mutant\n%s", m.file, n, c.from)
		}
		source = strings.Replace(source, c.from, c.to, 1)
	}
	return source, nil
}

// String returns what to type to run s.
func (s suite) String() string { return fmt.Sprintf("go test ./%s -run '^%s$'", s.dir, s.test) }

func (s suite) run(dir string) (output string, failed error) {
	cmd := exec.Command("go", "test", "-count=1", "-timeout=5m", "-run=^"+s.test+"$", ".")
	cmd.Dir = filepath.Join(dir, s.dir)
	if os.Getenv("PAWL_REQUIRE") == "" { // a test that skips finds nothing
		cmd.Env = append(os.Environ(), "PAWL_REQUIRE=redis,etcd,zookeeper")
	}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	failed = cmd.Run()
	if failed == nil && strings.Contains(out.String(), "no tests to run") {
		failed = errors.New("it has no test")
	}
	return out.String(), failed
}

// copyTree copies the source in from, without what is built and what git keeps.
func copyTree(to, from string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		switch {
		case strings.HasPrefix(e.Name(), ".") || e.Name() == "dist" || e.Name() == "bin":
		case e.IsDir():
			if err := os.CopyFS(target, os.DirFS(source)); err != nil {
				return err
			}
		default:
			text, err := os.ReadFile(source)
			if err == nil {
				err = os.WriteFile(target, text, 0o666)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
