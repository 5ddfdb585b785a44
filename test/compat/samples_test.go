package compat_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTheSamplesOfTheSurfaceStillWork(t *testing.T) {
	last := lastRelease(t)
	m := manualOf(t, last)
	checkBreaks(t, "sample", slices.Concat(brokenGoSamples(t, last, m), brokenFirstLocks(t, m)))
}

// brokenGoSamples builds the Go samples of a release as a user's module on today's libraries, and runs
// their tests and Example functions. It returns the folders of those that fail.
func brokenGoSamples(t *testing.T, release program, m manual) (broken []string) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	work := regexp.MustCompile(`(?m)(\t|=> )\.(/|$)`).ReplaceAllString(read(t, root+"/go.work"), "${1}"+root+"$2")
	files := map[string]string{"go.work": work + "\nuse .\n", "go.mod": "module samples\n\ngo 1.26.0\n", "go.work.sum": ""}
	for _, name := range filesIn(t, release.source) {
		isSample := strings.HasPrefix(name, "examples/") || strings.HasPrefix(path.Base(name), "example_")
		if !isSample || path.Ext(name) != ".go" {
			continue
		}
		if text := read(t, filepath.Join(release.source, name)); !strings.Contains(text, module+"/internal/") {
			files[path.Join("pawl", name)] = strings.Replace(text, "//go:build ignore\n", "", 1)
		}
	}
	for name, page := range m.pages {
		var earlier string // a file without main, which the page's next program may call
		for i, code := range blocks(page, "go") {
			switch {
			case !strings.HasPrefix(code, "package main\n"), strings.Contains(code, "*testing.T"):
			case strings.Contains(code, "\nfunc main() {"):
				files[fmt.Sprintf("%s/%d/main.go", name, i+1)] = code
				files[fmt.Sprintf("%s/%d/earlier.go", name, i+1)] = cmp.Or(earlier, "package main\n")
			default:
				earlier = code
			}
		}
	}

	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-ldflags=-s -w", "./...")
	cmd.Dir = tree(t, files)
	cmd.Env = append(cmd.Environ(), "GOWORK="+filepath.Join(cmd.Dir, "go.work"))
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	for _, failed := range regexp.MustCompile(`(?m)^FAIL\tsamples/(\S+)`).FindAllSubmatch(out, -1) {
		broken = append(broken, string(failed[1]))
	}
	if err != nil && len(broken) == 0 {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "samples/docs/start/go.md/") {
		t.Error("got no program of docs/start/go.md: this test does not look where it should")
	}
	return broken
}

// brokenFirstLocks runs the first samples of the Python and Node pages on today's packages.
func brokenFirstLocks(t *testing.T, m manual) (broken []string) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	app := tree(t, map[string]string{"package.json": "{}"})
	compileNode(t, root, filepath.Join(app, "node_modules/pawlock"))
	if err := os.Symlink(filepath.Join(root, ".bin/clients-users/node_modules/ioredis"), filepath.Join(app, "node_modules/ioredis")); err != nil {
		t.Fatal(err)
	}
	server := redis(t)
	for _, c := range []struct {
		page, language string
		command        []string
	}{
		{"docs/start/python.md", "python", append(python(t, root), "-")},
		{"docs/start/node.md", "js", []string{"node", "--input-type=module"}},
	} {
		_, section, _ := strings.Cut(m.pages[c.page], "\n## Take a lock\n")
		section, _, _ = strings.Cut(section, "\n## ")
		samples := blocks(section, c.language)
		if len(samples) == 0 {
			t.Errorf("%s: got no sample: this test does not look where it should", c.page)
		}
		for i, code := range samples {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			cmd := exec.CommandContext(ctx, c.command[0], c.command[1:]...)
			cmd.Dir = app
			cmd.Env = []string{"PATH=" + filepath.Dir(today(t).path) + ":" + os.Getenv("PATH"), "HOME=" + scratch}
			cmd.Stdin = strings.NewReader(strings.ReplaceAll(code, "localhost:6379", server))
			out, err := cmd.CombinedOutput()
			cancel()
			if err != nil || !strings.Contains(string(out), "with token") {
				t.Logf("%s: %v\n%s", c.page, err, out)
				broken = append(broken, fmt.Sprintf("%s/%d", c.page, i+1))
			}
		}
	}
	return broken
}

// blocks returns a page's code blocks in one language.
func blocks(page, language string) (code []string) {
	for _, m := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```").FindAllStringSubmatch(page, -1) {
		code = append(code, m[1])
	}
	return code
}

// tree writes files into a new temporary directory, and returns it.
func tree(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
