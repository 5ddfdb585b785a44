package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawlock/pawl/internal/inuse"
)

func (p *program) manCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIRECTORY",
		Short:   "Generate man pages",
		Long:    "Write a man page for each command to DIRECTORY, which is created if it does not exist.",
		Example: "  pawl man ~/.local/share/man/man1",
		Args:    usageArgs(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o777); err != nil {
				return fail(exitConfig, "cannot create the directory: %v", err)
			}
			if err := writePages(cmd.Root(), args[0]); err != nil {
				return fail(exitConfig, "cannot write the manual pages: %v", err)
			}
			return nil
		},
	}
}

// writePages writes the man pages of cmd and all its subcommands to dir.
func writePages(cmd *cobra.Command, dir string) error {
	name := filepath.Join(dir, pageName(cmd)+".1")
	// Remove an existing file first, because it may be a link that another user has planted.
	_ = inuse.Retry(context.Background(), func() error { return os.Remove(name) })
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(page(cmd))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() && c.Name() != "help" {
			if err := writePages(c, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// page returns the man page of cmd, in man(7) macros. Cobra's doc package needs two more libraries for
// that, which would add a millisecond to every start of the CLI.
func page(cmd *cobra.Command) []byte {
	cmd.InitDefaultHelpFlag() // cobra otherwise adds --help only when the command runs
	var b bytes.Buffer
	// Omit the date, so that builds are reproducible.
	fmt.Fprintf(&b, ".TH \"%s\" \"1\" \"\" \"pawl %s\" \"pawl\"\n", strings.ToUpper(pageName(cmd)), roff.Replace(version))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff.Replace(pageName(cmd)), roff.Replace(cmd.Short))
	use := cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		use = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(&b, ".SH SYNOPSIS\n\\fB%s\\fP\n", roff.Replace(use))
	b.WriteString(".SH DESCRIPTION\n")
	if cmd.Long != "" {
		writeText(&b, cmd.Long)
	} else {
		writeText(&b, cmd.Short+".")
	}
	for _, c := range cmd.Commands() {
		if c.IsAdditionalHelpTopicCommand() {
			fmt.Fprintf(&b, ".SH %s\n", strings.ToUpper(strings.ReplaceAll(c.Name(), "-", " ")))
			writeText(&b, c.Long)
		}
	}
	writeOptions(&b, "OPTIONS", cmd.NonInheritedFlags())
	writeOptions(&b, "GLOBAL OPTIONS", cmd.InheritedFlags())
	if cmd.Example != "" {
		b.WriteString(".SH EXAMPLES\n")
		writeText(&b, cmd.Example)
	}
	var others []string
	if cmd.HasParent() {
		others = append(others, pageName(cmd.Parent()))
	}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() && c.Name() != "help" {
			others = append(others, pageName(c))
		}
	}
	b.WriteString(".SH SEE ALSO\n")
	for i, name := range others {
		comma := ","
		if i == len(others)-1 {
			comma = ""
		}
		fmt.Fprintf(&b, ".BR %s (1)%s\n", roff.Replace(name), comma)
	}
	return b.Bytes()
}

// writeText writes text as roff paragraphs. Indented lines are a table or an example, and keep their
// layout.
func writeText(b *bytes.Buffer, text string) {
	table := false
	for line := range strings.Lines(strings.Trim(text, "\n")) {
		line = strings.TrimRight(line, "\n")
		switch indented := strings.HasPrefix(line, " "); {
		case indented && !table:
			b.WriteString(".EX\n")
			table = true
		case !indented && line != "" && table:
			b.WriteString(".EE\n")
			table = false
		}
		if line == "" && !table {
			b.WriteString(".PP\n")
			continue
		}
		if strings.HasPrefix(line, ".") {
			b.WriteString(`\&`) // roff would treat a leading dot as a macro
		}
		b.WriteString(roff.Replace(line) + "\n")
	}
	if table {
		b.WriteString(".EE\n")
	}
}

func writeOptions(b *bytes.Buffer, title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	fmt.Fprintf(b, ".SH %s\n", title)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Deprecated != "" {
			return
		}
		b.WriteString(".TP\n")
		if f.Shorthand != "" {
			fmt.Fprintf(b, `\fB\-%s\fP, `, f.Shorthand)
		}
		value, usage := pflag.UnquoteUsage(f)
		fmt.Fprintf(b, `\fB\-\-%s\fP`, roff.Replace(f.Name))
		if value != "" {
			fmt.Fprintf(b, ` \fI%s\fP`, roff.Replace(value))
		}
		switch f.DefValue {
		case "", "0", "0s", "false", "[]": // a zero default is not worth printing
		default:
			usage += fmt.Sprintf(" (default %s)", f.DefValue)
		}
		b.WriteString("\n" + roff.Replace(usage) + "\n")
	})
}

// roff escapes characters that troff would change, so that examples copied from a page
// still run.
var roff = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `'`, `\(aq`, "`", `\(ga`, `^`, `\(ha`, `~`, `\(ti`)
