package main

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// cutCommand takes LOCK, flags after it, and the -- before the command off. It
// returns no argv if help was asked for, and given.
func (p *program) cutCommand(cmd *cobra.Command, args []string) (key string, argv []string, err error) {
	if len(args) == 0 {
		return "", nil, usage("the lock name is missing (see pawl %s --help)", cmd.Name())
	}
	key, argv = args[0], args[1:]
	flags := cmd.Flags()
	if !flags.Changed("shell") && p.beginsWithCommand(args) {
		return "", nil, usage("the lock name is missing before --, so nothing was run: type pawl %s LOCK -- COMMAND. "+
			"If the lock really is named after the program %s, put a second -- after that name", cmd.Name(), plain.Quote(key))
	}
	if flags.ArgsLenAtDash() < 0 { // no -- yet: it is still to come, and so may flags
		if err := flags.Parse(argv); err != nil {
			return "", nil, p.wrongFlag(cmd, err)
		}
		if help, _ := flags.GetBool("help"); help {
			return "", nil, cmd.Help()
		}
		if err := cmd.ValidateFlagGroups(); err != nil {
			return "", nil, wrongUsage(err)
		}
		argv = flags.Args()
	} else if len(argv) > 0 && argv[0] == "--" {
		argv = argv[1:] // a second -- is no command
	}
	if err := p.refuseMissingNames(argv, "--also"); err != nil {
		return "", nil, err
	}
	if flags.Changed("shell") {
		return key, append([]string{}, argv...), nil // not nil: there is a command
	}
	if len(argv) == 0 {
		return "", nil, usage("the command is missing: type %s -- COMMAND", p.suggest(cmd.Name(), key, period(cmd)...))
	}
	return key, argv, nil
}

// period returns the flag without which pawl once does not run.
func period(cmd *cobra.Command) []string {
	if f := cmd.Flags().Lookup("every"); f != nil {
		return []string{"--every", cmp.Or(f.Value.String(), "PERIOD")}
	}
	return nil
}

// beginsWithCommand reports whether the first of args is a program that directly follows a --.
// A shell drops an empty variable, so pawl run $LOCK -- echo rm file arrives without its lock.
// The typed words are asked, because a flag whose value is missing too has swallowed the --.
func (p *program) beginsWithCommand(args []string) bool {
	before := p.before(args)
	if len(before) == 0 || before[len(before)-1] != "--" || len(args) > 1 && args[1] == "--" {
		return false
	}
	_, err := proc.Resolve(args[0])
	return err == nil
}

// refuseMissingNames returns a failure if one of flags has taken the -- before argv for its value.
func (p *program) refuseMissingNames(argv []string, flags ...string) error {
	before := p.before(argv)
	for i := 1; i < len(before); i++ {
		if before[i] == "--" && slices.Contains(flags, before[i-1]) {
			return usage("the value of %s is missing before --, so nothing was run", before[i-1])
		}
	}
	return nil
}

// before returns the typed words before args, with which the command line ends.
func (p *program) before(args []string) []string { return p.args[:max(0, len(p.args)-len(args))] }
