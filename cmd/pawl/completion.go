package main

import (
	"context"
	"embed"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// pawl has its own completion scripts. Cobra's scripts evaluate what the user has typed so far, such
// as $(rm x), and its bash script needs another package.
//
//go:embed completion
var shellScripts embed.FS

func (p *program) completionCommand() *cobra.Command {
	script := func(name string) func(*cobra.Command) error {
		return func(*cobra.Command) error {
			text, err := shellScripts.ReadFile("completion/pawl." + name)
			if err != nil {
				return err
			}
			_, err = p.printer.Out.Write(text)
			return err
		}
	}
	shells := map[string]func(*cobra.Command) error{
		"bash":       script("bash"),
		"zsh":        script("zsh"),
		"fish":       script("fish"),
		"powershell": func(root *cobra.Command) error { return root.GenPowerShellCompletionWithDesc(p.printer.Out) },
	}
	names := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Print a shell completion script",
		Long: `Print a completion script for bash, zsh, fish or powershell. It completes commands, flags and their values, the
names of held locks, and the command that you pass to pawl run.

The bash script needs bash 4.3 or later. macOS comes with bash 3.2, so use zsh there, or install a newer bash.`,
		Example: `  source <(pawl completion bash)     # or zsh, after compinit
  pawl completion fish >~/.config/fish/completions/pawl.fish`,
		Args:      usageArgs(cobra.ExactArgs(1)),
		ValidArgs: names,
		RunE: func(cmd *cobra.Command, args []string) error {
			generate, ok := shells[args[0]]
			if !ok {
				return usage("unknown shell %s: choose one of %s", plain.Quote(args[0]), strings.Join(names, ", "))
			}
			return stdoutFailure(generate(cmd.Root()))
		},
	}
}

// completeLock completes the first argument with the names of locks that are held. If the
// store can't be read, it offers nothing, and prints no error.
func (p *program) completeLock(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return p.lockNames(cmd, begun)
}

// lockNames returns the names of the held locks that start with the text typed so far.
func (p *program) lockNames(cmd *cobra.Command, begun string) ([]string, cobra.ShellCompDirective) {
	found := make(chan []string, 1)
	go func() {
		var names []string
		defer func() { found <- names }()
		s, err := p.stores.readForCompletion(cmd)
		if err != nil {
			return
		}
		defer s.Close()
		ctx, cancel := context.WithTimeout(context.Background(), p.completionTime)
		defer cancel()
		for h, err := range s.List(ctx, begun) {
			if err != nil {
				continue // other locks may still be readable
			}
			if plain.Text(h.Key) == h.Key && !slices.Contains(names, h.Key) { // skip keys with control characters
				names = append(names, h.Key)
			}
		}
		slices.Sort(names)
	}()
	select {
	case names := <-found:
		return names, cobra.ShellCompDirectiveNoFileComp
	case <-time.After(p.completionTime):
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeRun completes LOCK, flags after it, and the command.
func (p *program) completeRun(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return p.lockNames(cmd, begun)
	}
	flags := cmd.Flags()
	words := p.typed(args[1:], &begun)
	if flags.ArgsLenAtDash() < 0 {
		if err := flags.Parse(words); err != nil {
			return completeValue(cmd, words, begun)
		}
		words = flags.Args()
		if len(words) == 0 && flags.ArgsLenAtDash() < 0 && strings.HasPrefix(begun, "-") {
			return flagNames(cmd, begun), cobra.ShellCompDirectiveNoFileComp
		}
	}
	if len(words) > 0 || flags.Changed("shell") || strings.Contains(begun, "/") {
		return nil, cobra.ShellCompDirectiveDefault // files
	}
	return programs(begun), cobra.ShellCompDirectiveDefault
}

// typed returns the words after LOCK as the user typed them, up to the word being completed. Its argument
// words is cobra's version of that list. When a flag's value is being completed, cobra leaves that flag
// out, so typed appends it again. For the form --flag=value, typed also sets *begun to the part after the
// "=".
func (p *program) typed(words []string, begun *string) []string {
	n := len(p.args)
	if n < 2 {
		return words
	}
	nearFlag := strings.HasPrefix(p.args[n-1], "-") || strings.HasPrefix(p.args[n-2], "-")
	if !nearFlag {
		return words
	}
	if flag, value, ok := strings.Cut(p.args[n-1], "="); ok && strings.HasPrefix(flag, "-") {
		*begun = value
		return append(slices.Clone(words), flag)
	}
	if flag := p.args[n-2]; strings.HasPrefix(flag, "-") && flag != "--" && (len(words) == 0 || words[len(words)-1] != flag) {
		return append(slices.Clone(words), flag)
	}
	return words
}

// completeValue completes the value of a flag that follows LOCK. That flag is the last of words.
func completeValue(cmd *cobra.Command, words []string, begun string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		name := strings.TrimLeft(words[len(words)-1], "-")
		flag := cmd.Flags().Lookup(name)
		if len(name) == 1 {
			flag = cmd.Flags().ShorthandLookup(name)
		}
		if flag != nil {
			if complete, ok := cmd.GetFlagCompletionFunc(flag.Name); ok {
				return complete(cmd, nil, begun)
			}
		}
	}
	return nil, cobra.ShellCompDirectiveDefault
}

func flagNames(cmd *cobra.Command, begun string) []string {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if name := "--" + f.Name; !f.Hidden && strings.HasPrefix(name, begun) {
			names = append(names, name)
		}
	})
	return names
}

// programs returns the names of the programs in PATH that start with the text typed so far.
func programs(begun string) []string {
	var names []string
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		entries, _ := os.ReadDir(dir) // an unreadable directory offers no completions
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), begun) || plain.Text(e.Name()) != e.Name() {
				continue
			}
			if info, err := os.Stat(filepath.Join(dir, e.Name())); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
				names = append(names, e.Name())
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// choices maps each flag that takes one of a fixed set of values to those values.
var choices = map[string][]string{
	"on-lost":      {"kill", "signal:", "ignore"},
	"on-request":   {"ignore", "signal:"},
	"pgroup":       {"auto", "same", "new"},
	"leftovers":    {"auto", "warn", "wait", "kill"},
	"show-command": {showName, showFull, showNone},
	"sort":         {"name", "age", "ttl", "waiters"},
	"require":      promises,
	"color":        {"auto", "always", "never"},
	"log-format":   {"text", "json"},
	"kill-signal":  {"TERM", "INT", "HUP", "QUIT", "USR1", "USR2", "KILL"},
}

// addChoices registers the completions for the flag values of cmd and all its subcommands.
func (p *program) addChoices(cmd *cobra.Command) {
	complete := func(f *pflag.Flag) {
		switch values, ok := choices[f.Name]; {
		case ok:
			_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // fails only if the flag is already registered
		case f.Name == "also":
			_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
				return p.lockNames(cmd, begun)
			})
		}
	}
	cmd.Flags().VisitAll(complete)
	cmd.PersistentFlags().VisitAll(complete)
	for _, child := range cmd.Commands() {
		p.addChoices(child)
	}
}
