package main

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/listing"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

func (p *program) lsCommand() *cobra.Command {
	var asJSON bool
	var limit int
	var waiting bool
	var order string
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List held locks",
		Long: `List all held locks, or those whose names start with PREFIX, sorted by name. If the store takes longer than a
second, pawl prints the results so far and continues. With --sort it waits for the complete list. Locks that can't
be read are reported on standard error. With --waiting or --sort waiters, it also shows how many wait for each lock.`,
		Example: `  pawl ls
  pawl ls deploy/ --sort age
  pawl ls --waiting --json`,
		Args:              usageArgs(cobra.MaximumNArgs(1)),
		ValidArgsFunction: p.completeLock,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"name", "age", "ttl", "waiters"}, order) {
				return usage("--sort %s: choose name, age, ttl or waiters", plain.Quote(order))
			}
			if limit < 0 {
				return usage("--limit %d: must be 0 or more", limit)
			}
			prefix := ""
			if len(args) > 0 {
				prefix = args[0]
			}
			s, err := p.stores.readStore()
			if err != nil {
				return err
			}
			defer s.Close()
			q := listing.Query{Prefix: prefix, Order: order, Limit: limit, Waiting: waiting, Whole: cmd.Flags().Changed("sort")}
			var result listing.Result
			if asJSON {
				result, err = newSurvey(p.printer, s).Collect(q)
			} else {
				err = newSurvey(p.printer, s).List(q)
			}
			if err != nil {
				return surveyed(s, err)
			}

			result.Paused = notePause(p.printer, s, "")
			if !asJSON {
				return nil
			}
			return printJSON(p.printer, result)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&waiting, "waiting", false, "list only held locks with waiters")
	cmd.Flags().StringVar(&order, "sort", "name", "`order`: name, age (longest held first), ttl (next to expire first) or waiters (most first)")
	cmd.Flags().IntVar(&limit, "limit", 1000, "print at most `n` holders")
	return cmd
}

func newSurvey(p *console.Printer, s *store) listing.Survey {
	return listing.Survey{
		Backend: s.Backend, Name: s.name, Out: p.Out, Style: p.Style, Say: p.Say, Note: p.Note,
		LockName: func(stored string) string { return open.LockName(s.target, stored) },
	}
}

// surveyed converts an error from a [listing.Survey] into a failure with the right exit code.
func surveyed(s *store, err error) error {
	if of, ok := errors.AsType[listing.StoreError](err); ok {
		return inspectFailure(s, of.Err)
	}
	return stdoutFailure(err)
}
