// Package golist finds packages and their files with go list.
package golist

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

// A Package is a Go package that has tests.
type Package struct {
	Dir    string // the relative path, such as ./redis
	Binary string // the name that go test -c gives to its test binary
}

// WithTests returns the packages that match the patterns and have tests. Without patterns, it returns
// none.
func WithTests(ctx context.Context, patterns []string) (all []Package, err error) {
	if len(patterns) == 0 {
		return nil, nil
	}
	lines, err := list(ctx, "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}", patterns)
	if err != nil {
		return nil, err
	}
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for _, line := range lines {
		importPath, dir, _ := strings.Cut(line, " ")
		if dir, err = filepath.Rel(here, dir); err != nil {
			return nil, err
		}
		if dir != "." {
			dir = "./" + dir
		}
		all = append(all, Package{Dir: dir, Binary: path.Base(importPath) + ".test"})
	}
	return all, nil
}

// Sources returns the paths of the Go files of the packages that match the patterns, without tests.
func Sources(ctx context.Context, patterns []string) ([]string, error) {
	return list(ctx, "{{range .GoFiles}}{{$.Dir}}/{{.}}\n{{end}}", patterns)
}

// list runs go list -f format on the patterns, and returns the lines of its output.
func list(ctx context.Context, format string, patterns []string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-f", format}, patterns...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}
