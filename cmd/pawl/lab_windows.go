package main

import "github.com/spf13/cobra"

func (*program) labCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "lab",
		Short:              "Not available on Windows",
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return requireUnix("pawl lab", "it pauses servers with signals, so run it in WSL")
		},
	}
}
