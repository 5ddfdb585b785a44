package main

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// This file turns the errors of cobra and pflag into helpful messages.

// wrongFlag returns the failure for an error in parsing the flags of cmd.
func (p *program) wrongFlag(cmd *cobra.Command, err error) *failure {
	text := err.Error()
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		text = p.unknownFlag(cmd, e)
	} else if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		value, _ := pflag.UnquoteUsage(e.GetFlag())
		text = "--" + e.GetFlag().Name + " needs a value: write --" + e.GetFlag().Name + " " + strings.ToUpper(value)
	} else if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		text = "--" + e.GetFlag().Name + ": " + wrongValue(e) + p.oneDash(cmd)
	} else if _, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		text = "invalid flag syntax: write one or two dashes, followed by the flag's name"
	}
	return usage("%s (see %s --help)", plain.Text(text), cmd.CommandPath())
}

func wrongValue(e *pflag.InvalidValueError) string {
	switch value := plain.Quote(e.GetValue()); {
	case e.GetFlag().Value.Type() == "bool":
		return value + " is neither true nor false"
	case errors.Is(e, strconv.ErrRange):
		return value + " is too large"
	case errors.Is(e, strconv.ErrSyntax):
		return value + " is not a whole number"
	}
	return e.Unwrap().Error()
}

// unknownFlag returns the message for an unknown flag, with a suggestion if there is one. It never
// echoes the flag's value, which may be a password.
func (p *program) unknownFlag(cmd *cobra.Command, e *pflag.NotExistError) string {
	typed := "--" + e.GetSpecifiedName()
	if e.GetSpecifiedShortnames() != "" {
		typed = "-" + e.GetSpecifiedName()
	}
	text := cmd.CommandPath() + " has no flag " + typed
	if hint := p.oneDash(cmd); hint != "" {
		return text + hint
	}
	if meant, advice := insteadOfFlag(typed); cmd.Flags().Lookup(meant) != nil {
		return text + "; " + advice
	}
	if others := commandsWithFlag(cmd.Root(), e.GetSpecifiedName()); len(others) > 0 {
		return text + "; that flag belongs to " + strings.Join(others, ", ")
	}
	if strings.HasPrefix(typed, "--") {
		if hint := plain.Suggestion(typed, flagNames(cmd, "")); hint != "" {
			return text + hint
		}
		if longer := flagNames(cmd, typed); len(longer) > 0 {
			return text + "; do you mean " + strings.Join(longer, " or ") + "?"
		}
	}
	if len(p.args) == 2 && !strings.Contains(p.args[1], "=") && strings.HasPrefix(cmd.Use, cmd.Name()+" LOCK") {
		return text + "; if that is the name of a lock, type " + plain.LockCommand(cmd.Name(), p.args[1])
	}
	if cmd.Flags().NArg() == 0 && strings.HasPrefix(cmd.Use, cmd.Name()+" LOCK") && !slices.Contains(p.args, "--") &&
		(p.args[len(p.args)-1] == typed || len(e.GetSpecifiedShortnames()) > 1) {
		return text + "; if that is the name of a lock, write all flags first, and -- before the name"
	}
	return text
}

// oneDash returns a hint if a long flag was typed with one dash.
func (p *program) oneDash(cmd *cobra.Command) string {
	for _, word := range p.args {
		word, _, _ = strings.Cut(word, "=")
		if word == "--" {
			break
		}
		if name, ok := strings.CutPrefix(word, "-"); ok && cmd.Flags().Lookup(name) != nil {
			return "; do you mean --" + name + ", with two dashes?"
		}
	}
	return ""
}

// insteadOfFlag returns advice for a user who has typed a flag of another tool, such as flock or timeout.
// The first result names a pawl flag: the advice applies only to the commands that have that flag.
func insteadOfFlag(typed string) (meant, advice string) {
	switch typed {
	case "--timeout":
		return "wait", "--wait limits the wait for the lock, and pawl run --max-runtime limits the command"
	case "-x", "-e", "--exclusive":
		return "shared", "omit it, because a lock is exclusive unless you pass --shared or --slots"
	case "-o", "--close", "-F", "--no-fork":
		return "shell", "omit it, because pawl itself holds the lock while the command runs"
	case "-u", "--unlock":
		return "shell", "pawl releases the lock when the command exits; in a script use pawl acquire and pawl release"
	case "--password":
		return "password-file", "pass the password in PAWL_PASSWORD, or with --password-file"
	case "--port", "-p", "--bind", "--addr", "--address":
		return "listen", "set the address and port with --listen, such as --listen 127.0.0.1:7295"
	case "--nonblock", "--nonblocking", "--nb", "--try":
		meant = "no-wait"
	case "--command":
		meant = "shell"
	case "--signal":
		meant = "kill-signal"
	case "--expire", "--lease":
		meant = "ttl"
	case "--force", "-y":
		meant = "yes"
	case "--host", "--server", "--endpoints", "--store", "--backend":
		meant = "url"
	}
	return meant, "do you mean --" + meant + "?"
}

// commandsWithFlag returns the commands below parent that have a flag with that long name.
func commandsWithFlag(parent *cobra.Command, name string) (paths []string) {
	for _, c := range parent.Commands() {
		if f := c.Flags().Lookup(name); f != nil && !f.Hidden {
			paths = append(paths, c.CommandPath())
		}
		paths = append(paths, commandsWithFlag(c, name)...)
	}
	return paths
}

// usageArgs wraps a validator of positional arguments, and replaces its error with a helpful usage
// failure.
func usageArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if check(cmd, args) == nil {
			return nil
		}
		path, words := cmd.CommandPath(), append(strings.Fields(cmd.Use), "")
		wanted := strings.Trim(words[1], "[]")
		switch {
		case len(args) == 0:
			return usage("%s is missing: type %s %s (see %s --help)", wanted, cmd.Parent().CommandPath(), cmd.Use, path)
		case slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, "://") }): // don't echo a URL, which may contain a password
			return usage("%s takes the store after --url, or from PAWL_URL (see %s --help)", path, path)
		case check(cmd, args[:1]) != nil:
			return usage("%s takes only flags, but got the argument %s (see %s --help)", path, plain.Quote(args[0]), path)
		case cmd.Flags().Lookup("also") != nil:
			return usage("%s takes one %s, but got the extra argument %s: quote a name that contains spaces, or add more locks with --also (see %s --help)", path, wanted, plain.Quote(args[1]), path)
		}
		return usage("%s takes one %s, but got the extra argument %s: quote a name that contains spaces (see %s --help)", path, wanted, plain.Quote(args[1]), path)
	}
}

// wrongUsage returns the failure for any other error from cobra.
func wrongUsage(err error) *failure {
	if m := regexp.MustCompile(`\[(\S+) (\S+)\] were all set`).FindStringSubmatch(err.Error()); m != nil {
		return usage("use either --%s or --%s, not both", m[1], m[2])
	}
	return usage("%s (see pawl --help)", plain.Text(err.Error()))
}
