package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
)

var update = flag.Bool("update", false, "write docs/reference/cli.md anew")

// docs/reference/cli.md is what the program says of itself. To write it anew:
//
//	go test ./cmd/pawl -run TestReference -update
func TestReferenceIsWhatTheProgramSays(t *testing.T) {
	const name = "../../docs/reference/cli.md"
	want := reference(newProgram(io.Discard, io.Discard).root())
	if *update {
		if err := os.WriteFile(name, []byte(want), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is not what the program says: run go test ./cmd/pawl -run TestReference -update", name)
	}
}

// reference returns docs/reference/cli.md. Everything that all commands share stands once, at the
// beginning. README.md links to these headings.
func reference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# The command line\n\n" +
		"Every URL, exit code, command and flag of `pawl`. `pawl COMMAND --help` adds examples and details.\n" +
		"The [guides](../README.md#build) show it in scripts, cron, systemd, Kubernetes and CI.\n\n" +
		"<!-- Written by: go test ./cmd/pawl -run TestReference -update -->\n")

	b.WriteString("\n## Stores\n\nSelect the store with `--url`, in `PAWL_URL`, or in a [configuration file](configuration.md).\n" +
		"Without a URL the locks are files, local to this user and host.\n\n")
	table(&b, "URL", "store", storeURLs())
	b.WriteString("\nCredentials can precede the first host: `redis://user:password@host`.\n" +
		"[Other methods](../guides/passwords.md) hide the password from other users of the machine.\n")
	b.WriteString("\nParameters follow a `?`, separated by `&`:\n\n")
	table(&b, "parameter", "meaning", urlParameters())
	b.WriteString("\n" + urlNotes + "See [limits.md](limits.md) for size limits.\n")

	b.WriteString("\n## Exit codes\n\n")
	var codes [][2]string
	for _, row := range codeTable() {
		codes = append(codes, [2]string{row.Code, row.Meaning})
	}
	table(&b, "code", "meaning", codes)

	b.WriteString("\n## Global flags\n\n```\n" + root.PersistentFlags().FlagUsages() + "```\n")
	document(&b, root, map[string]bool{})
	return b.String()
}

func table(b *strings.Builder, left, right string, rows [][2]string) {
	fmt.Fprintf(b, "| %s | %s |\n|---|---|\n", left, right)
	for _, row := range rows {
		if !strings.Contains(row[0], "'") { // prose such as "the command's" is not formatted as code
			row[0] = "`" + row[0] + "`"
		}
		fmt.Fprintf(b, "| %s | %s |\n", escapePipes(row[0]), escapePipes(literal.ReplaceAllString(row[1], "`$0`")))
	}
}

// escapePipes keeps text in one table cell. Markdown splits a row at a pipe even inside backticks.
func escapePipes(text string) string { return strings.ReplaceAll(text, "|", `\|`) }

func TestReferenceEscapesPipesInTableCells(t *testing.T) {
	var b strings.Builder
	table(&b, "left", "right", [][2]string{{"a=b|c", "d|e|f"}})
	want := "| left | right |\n|---|---|\n| `a=b\\|c` | d\\|e\\|f |\n"
	if got := b.String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// literal matches a flag, or the beginning of a URL.
var literal = regexp.MustCompile(`--[a-z-]+|[a-z+-]+://`)

// document writes a section for each command under cmd. For a flag that an earlier section explains,
// it writes only the name.
func document(b *strings.Builder, cmd *cobra.Command, explained map[string]bool) {
	for _, c := range cmd.Commands() {
		if !c.IsAvailableCommand() || c.HasAvailableSubCommands() {
			document(b, c, explained)
			continue
		}
		var again []string
		fresh := pflag.NewFlagSet("", pflag.PanicOnError)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			switch text := f.Name + f.Usage + f.DefValue; {
			case f.Hidden:
			case explained[text]:
				again = append(again, "`--"+f.Name+"`")
			default:
				explained[text] = true
				fresh.AddFlag(f)
			}
		})
		fmt.Fprintf(b, "\n## %s\n\n%s.\n", c.CommandPath(), c.Short)
		text := fresh.FlagUsages()
		if use := cmd.CommandPath() + " " + c.Use; use != c.CommandPath() {
			text = use + "\n" + text
		}
		if text != "" {
			fmt.Fprintf(b, "\n```\n%s```\n", text)
		}
		if len(again) > 0 {
			fmt.Fprintf(b, "\nAlso takes %s.\n", strings.Join(again, ", "))
		}
	}
}

func TestEveryURLInTheHelpIsOne(t *testing.T) {
	optional := regexp.MustCompile(`\[[^]]*\]`)
	for _, row := range storeURLs() {
		for _, url := range []string{optional.ReplaceAllString(row[0], ""), strings.NewReplacer("[", "", "]", "", "?db=n", "?db=1", "/db", "/1").Replace(row[0])} {
			if _, err := open.Parse(url); err != nil {
				t.Errorf("%s: %v", url, err)
			}
		}
	}
}

func TestEveryHelpHasAnExample(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.IsAvailableCommand() && cmd.Runnable() && !cmd.HasAvailableSubCommands() && cmd.Name() != "help" && cmd.Example == "" {
			t.Errorf("%s: got no example in its help", cmd.CommandPath())
		}
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newProgram(io.Discard, io.Discard).root())
}
