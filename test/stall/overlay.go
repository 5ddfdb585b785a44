//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pawlock/pawl/test/internal/golist"
	"github.com/pawlock/pawl/test/internal/overlay"
	"github.com/pawlock/pawl/test/stall/pause"
)

const pausePackage = "github.com/pawlock/pawl/test/stall/pause"

// writeOverlay copies the source of the packages that match patterns into scratch, with calls of
// pause.At inserted. It returns the file for the go command's -overlay flag.
func writeOverlay(ctx context.Context, patterns []string, scratch string) (string, error) {
	files, err := golist.Sources(ctx, patterns)
	if err != nil || len(files) == 0 {
		return "", errors.Join(err, fmt.Errorf("PAUSE=%q matches no source: name packages as in PAUSE='./file ./record'", strings.Join(patterns, " ")))
	}
	texts := make(map[string]string)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		text, err := withPauses(file, source)
		if err != nil {
			return "", err
		}
		texts[file] = string(text)
	}
	list, _, err := overlay.Write(scratch, texts)
	return list, err
}

// withPauses returns source with a call of pause.At before each statement. All lines keep their numbers.
func withPauses(file string, source []byte) ([]byte, error) {
	set := token.NewFileSet()
	tree, err := parser.ParseFile(set, file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	starts := statements(tree)
	if len(starts) == 0 || tree.Name.Name == path.Base(pausePackage) { // package pause can't import itself
		return source, nil
	}
	done := set.Position(tree.Name.End()).Offset
	text := fmt.Appendf(nil, "%s; import stallpause %q", source[:done], pausePackage)
	name := filepath.Join(filepath.Base(filepath.Dir(file)), filepath.Base(file))
	for _, start := range starts {
		at := set.Position(start)
		text = fmt.Appendf(text, "%s stallpause.At(%q); ", source[done:at.Offset], fmt.Sprint(name, ":", at.Line))
		done = at.Offset
	}
	return append(text, source[done:]...), nil
}

// statements returns the sorted start positions of the statements in all blocks and cases.
func statements(tree *ast.File) (starts []token.Pos) {
	for node := range ast.Preorder(tree) {
		var list []ast.Stmt
		switch n := node.(type) {
		case *ast.BlockStmt:
			list = n.List
		case *ast.CaseClause:
			list = n.Body
		case *ast.CommClause:
			list = n.Body
		}
		for _, s := range list {
			switch s.(type) {
			case *ast.CaseClause, *ast.CommClause: // no statement may precede a case clause
			default:
				starts = append(starts, s.Pos())
			}
		}
	}
	slices.Sort(starts)
	return starts
}

// notePauses configures cmd, which was built with the overlay, to derive its pauses from seed, and to
// record them in the file log.
func notePauses(cmd *exec.Cmd, seed uint64, log string) error {
	cmd.Env = append(cmd.Environ(), fmt.Sprint(pause.SeedVariable, "=", seed), pause.LogVariable+"="+log)
	return os.WriteFile(log, nil, 0o666)
}

// awaitPauses waits until ctx is done, and returns the lines of log, one for each pause.
func awaitPauses(ctx context.Context, log string) ([]string, error) {
	<-ctx.Done()
	text, err := os.ReadFile(log)
	return slices.Collect(strings.Lines(string(text))), err
}
