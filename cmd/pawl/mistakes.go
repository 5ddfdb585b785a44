package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// neverEmpty are the flags whose default would be another store, lock or token, or no protection. An
// empty value comes from an unset shell variable.
var neverEmpty = []string{
	"config", "profile", "handle", "handle-file", "token", "lock", "require",
	"listen", "hosts", "users", "user-header", "rights", "tls-cert", "tls-key",
}

func refuseEmptyFlags(cmd *cobra.Command) error {
	ifHeld, _ := cmd.Flags().GetBool("if-held") // false if cmd has no such flag
	for _, name := range neverEmpty {
		flag := cmd.Flags().Lookup(name)
		if flag == nil || !flag.Changed || ifHeld && strings.HasPrefix(name, "handle") {
			continue
		}
		text := flag.Value.String()
		if list, err := cmd.Flags().GetStringSlice(name); err == nil {
			text = strings.Join(list, "")
		}
		if input.Trim(text) == "" {
			return usage("--%s is empty: pass a value, or omit the flag", name)
		}
	}
	return nil
}

// checkNames rejects a name with a space or an invisible character at an end, as from a file with CRLF
// line endings, if cmd would acquire that lock or guard that resource. It warns of other names that look
// like a different one. It corrects none, because other clients may use exactly the same bytes.
func checkNames(p *console.Printer, cmd *cobra.Command, args []string) error {
	names, err := cmd.Flags().GetStringArray("also") // only the commands that acquire have this flag
	isStep := cmd.Name() == "run" && cmd.Flags().Changed("handle-file")
	strict := err == nil && !isStep
	if resource, err := cmd.Flags().GetString("resource"); err == nil {
		names, strict = append(names, resource), true
	}
	if len(args) > 0 && strings.Contains(cmd.Use, " LOCK") {
		names = append(names, args[0])
	}

	for _, name := range names {
		clean, why := input.Lookalike(name)
		if strict && input.Trim(name) != name {
			return usage("the name %+q %s, so it would not exclude clients that use %+q: type %s", name, why, clean, plain.Shell(input.Trim(name)))
		}
		if why != "" {
			p.Note("warning: the name %+q %s, so it does not exclude clients that use %+q; if you mean that name, type %s", name, why, clean, plain.Shell(clean))
		}
	}
	return nil
}
