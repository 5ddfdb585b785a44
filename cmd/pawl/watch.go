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
		Short: "Watch locks as they are taken and released",
		Long: `Watch the locks whose names begin with a PREFIX, or all of them. On a terminal pawl shows a table, elsewhere it
prints one line for each event. It looks every --interval, so it can miss what comes and goes in between. Ctrl-C
ends it with exit 0.

The events are:

  held, freed  a lock was taken or released
  waiting      the number of waiting clients has changed
  trouble      pawl can't reach the store, or can't read one lock, which it names
  resync       a new list of all held locks follows, at the beginning and after trouble with the store`,
		Example: `  pawl watch deploy
  pawl watch --json | jq 'select(.event == "freed")'`,
		ValidArgsFunction: p.completeLock,
		RunE: func(_ *cobra.Command, args []string) error {
			if interval < 50*time.Millisecond {
				return usage("--interval %s: give 50ms or more", interval)
			}
			s, err := p.readStore()
			if err != nil {
				return err
			}
			defer s.Close()
			if len(args) == 0 {
				args = []string{""}
			}
			return p.surveyed(s, p.survey(s).Watch(args, interval, asJSON, untilStopped().Done()))
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, an object per line")
	cmd.Flags().Var(durationFlag{value: &interval}, "interval", "how often to look at the store")
	return cmd
}
