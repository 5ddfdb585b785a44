package main

import (
	"time"

	"github.com/spf13/cobra"
)

func (p *program) watchCommand() *cobra.Command {
	var asJSON bool
	interval := time.Second
	cmd := &cobra.Command{
		Use:   "watch [PREFIX...]",
		Short: "Watch locks being acquired and released",
		Long: `Watch all locks, or those whose names start with a PREFIX. On a terminal pawl shows a table; otherwise it prints
one line per event. It polls every --interval, so it can miss changes between polls. After a poll that took
more than half a second, it rests at least as long. On Ctrl-C it exits with 0.

The events are:

  held, freed  a lock was acquired or released
  waiting      the number of waiters changed
  trouble      pawl can't reach the store, or can't read the named lock
  resync       a full list of held locks follows, at startup and after a store error`,
		Example: `  pawl watch deploy
  pawl watch --json | jq 'select(.event == "freed")'`,
		ValidArgsFunction: p.completeLock,
		RunE: func(_ *cobra.Command, args []string) error {
			if interval < 50*time.Millisecond {
				return usage("--interval %s: must be 50ms or more", interval)
			}
			s, err := p.stores.readStore()
			if err != nil {
				return err
			}
			defer s.Close()
			if len(args) == 0 {
				args = []string{""}
			}
			return surveyed(s, newSurvey(p.printer, s).Watch(args, interval, asJSON, untilStopped().Done()))
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON lines")
	cmd.Flags().Var(durationFlag{value: &interval}, "interval", "how often to poll the store")
	return cmd
}
