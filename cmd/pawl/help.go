package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
)

// help writes the help for cmd. The examples come first, because most readers want one, and then the
// subcommands. It does not use a template, because text/template would make the binary a third larger.
func help(w io.Writer, cmd *cobra.Command) {
	if cmd.IsAdditionalHelpTopicCommand() {
		fmt.Fprintln(w, strings.TrimSpace(cmd.Long))
		return
	}
	use := cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		use = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(w, "%s.\n\nUsage:\n  %s\n", cmd.Short, use)
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example)
	}
	groups := cmd.Groups()
	if len(groups) == 0 && cmd.HasAvailableSubCommands() {
		groups = []*cobra.Group{{Title: "Commands"}}
	}
	for _, g := range groups {
		fmt.Fprintf(w, "\n%s:\n", g.Title)
		for _, c := range cmd.Commands() {
			if c.GroupID == g.ID && c.IsAvailableCommand() {
				fmt.Fprintf(w, "  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
			}
		}
	}
	for _, part := range []struct{ title, text string }{
		{"", cmd.Long},
		{"Flags:\n", cmd.LocalFlags().FlagUsages()},
		{"Global flags:\n", cmd.InheritedFlags().FlagUsages()},
	} {
		if text := strings.TrimRight(part.text, " \n"); text != "" {
			fmt.Fprintf(w, "\n%s%s\n", part.title, text)
		}
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "\nRun %s COMMAND --help for details.\n", cmd.CommandPath())
	}
}

// helpTopics returns the pages of pawl help that describe a topic and not a command.
func helpTopics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "stores", Long: storesHelp() + `
Pass the password in PAWL_PASSWORD or with --password-file, because other users of the machine can read a URL on
the command line. pawl rereads the file for each new connection, so you can rotate the password at any time. If
the sentinels have their own password, set PAWL_SENTINEL_PASSWORD.`},
		{Use: "exit-codes", Long: exitTable()},
		{Use: "signals", Long: signalsHelp},
	}
}

const signalsHelp = `How pawl run and pawl once stop a command, and wait for its processes.

If the lock can't be renewed, pawl stops the command and all its processes before anyone else can acquire
the lock. It sends SIGTERM when the lease has --kill-after remaining, and SIGKILL just before the lease
expires. Then it exits with 79. If the lock is deleted or force-released, pawl only detects that and stops
the command at the next renewal, so another holder may already be running.

If the command exits and leaves processes running in its session, pawl holds the lock for up to 2 minutes more.
If they still run then, it releases the lock, and exits with 80 instead of 0; see --leftovers. A stop signal
or a lost lock cuts that wait short. pawl kills none of these processes, unless it is a container's PID 1.

pawl forwards signals to the command. After SIGTERM, pawl keeps renewing the lock until the command exits.
It kills the command only if you set --stop-timeout or --kill-after, or after 2 minutes if pawl's parent has
exited. Workers that remain when the command has exited get up to 2 minutes. Ctrl-Z suspends both the command
and the renewals. After fg the command continues if you still hold the lock.

If someone requests a release, for example from the pawl serve dashboard, pawl prints the request. With
--on-request signal:TERM it also sends that signal to the command.

Under systemd the command can use Type=notify, the watchdog and socket activation.

Windows has no SIGTERM, so pawl kills the command without warning. --status-fd, --pgroup new and flags
that specify a signal are not available there.

docs/reference/signals.md has every case.`

// storeURLs returns a help row for each URL scheme: its syntax, and where it stores the locks.
func storeURLs() [][2]string {
	rows := [][2]string{{open.Local, "the default directory, for this user on this host"}}
	for _, s := range open.Stores() {
		for _, scheme := range s.Schemes {
			rows = append(rows, [2]string{scheme.Form, scheme.Help})
		}
	}
	return rows
}

// urlParameters returns a help row for each URL parameter.
func urlParameters() (rows [][2]string) {
	for _, s := range open.Stores() {
		for _, p := range s.Parameters {
			if row := [2]string{p.Form, p.Help}; p.Help != "" && !slices.Contains(rows, row) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

const urlNotes = `List all hosts first, then the path: etcd://a,b/app/. Write a comma in a path or a prefix as %2C.
You can paste another client's URL: valkey://, postgresql+psycopg://, jdbc:mysql://, user:password@tcp(host)/db,
host=h dbname=db.
`

func storesHelp() string {
	return "Stores (--url or PAWL_URL); user:password@ can precede the first host:\n" + columns(storeURLs()) +
		"\nURL parameters (?name=value&name=value):\n" + columns(urlParameters()) + "\n" + urlNotes +
		"A URL or password is limited to 64 KiB, and a certificate, key or credentials file to 4 MiB.\n"
}
