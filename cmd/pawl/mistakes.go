package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/config"
	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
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

// findEnvironmentMistake returns why the environment may select another store than the user means, or
// leave a setting of cmd without effect.
func (p *program) findEnvironmentMistake(cmd *cobra.Command) error {
	private, _ := cmd.Flags().GetBool("private") // a package passes its caller's argument in PAWL_URL
	if storeTyped := p.wasTyped("url") || p.profile != "" || private; !storeTyped {
		if config.SetButEmpty("PAWL_URL") {
			return errors.New("PAWL_URL is empty, as when a secret is missing: give it a value, or unset it to use the configured or default store")
		}
		if p.hasProfiles && config.SetButEmpty("PAWL_PROFILE") {
			return errors.New("PAWL_PROFILE is empty: give it a value, or unset it to use no profile")
		}
	}

	wanted := open.Secrets()
	for _, s := range append(config.Settings(), "config", "profile", "require") {
		flag := cmd.Flags().Lookup(string(s))
		if flag == nil || ignoresSetting(flag) {
			continue
		}
		_, isSetting := p.values[s]
		if typed := p.wasTyped(s) || flag.Changed && !isSetting; !typed {
			wanted = append(wanted, s.Variable())
		}
	}
	return config.CheckSpelling(wanted)
}

// checkNames rejects a name with a space or an invisible character at an end, as from a file with CRLF
// line endings, if cmd would acquire that lock or guard that resource. It warns of other names that look
// like a different one. It corrects none, because other clients may use exactly the same bytes.
func (p *program) checkNames(cmd *cobra.Command, args []string) error {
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
			p.note("warning: the name %+q %s, so it does not exclude clients that use %+q; if you mean that name, type %s", name, why, clean, plain.Shell(clean))
		}
	}
	return nil
}
