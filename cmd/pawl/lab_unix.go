//go:build unix

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/lab"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

func (p *program) labCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lab",
		Short: "Demonstrate failure scenarios on temporary servers",
		Args:  usageArgs(cobra.NoArgs),
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(p.labListCommand(), p.labRunCommand(), &cobra.Command{
		Use:    labClient,
		Short:  "Run as a client process of a scenario",
		Hidden: true,

		PersistentPreRun: skipConfiguration,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := lab.RunClient(args); err != nil {
				return fail(exitInternal, "%v", err)
			}
			return nil
		},
	})
	return cmd
}

// labClient is the subcommand with which a scenario starts a client process that it can pause or kill.
const labClient = "client"

func (p *program) labListCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the scenarios",
		Example: "  pawl lab list",
		Args:    usageArgs(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			if asJSON {
				return printJSON(p.printer, struct {
					Scenarios []lab.Scenario `json:"scenarios"`
				}{lab.Scenarios()})
			}
			w := tabwriter.NewWriter(p.printer.Out, 0, 0, 2, ' ', 0)
			for _, s := range lab.Scenarios() {
				fmt.Fprintf(w, "%s\t%s\t%s\n", s.Name, s.Store, s.Title)
			}
			return stdoutFailure(w.Flush())
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// labFlags are the flags of lab run.
type labFlags struct {
	asJSON, keep bool
	page         htmlFile
}

func (p *program) labRunCommand() *cobra.Command {
	var f labFlags
	cmd := &cobra.Command{
		Use:   "run SCENARIO|all",
		Short: "Run one scenario, or all of them",
		Long: `Run a scenario in which a lock fails, or survives another failure. pawl starts servers on 127.0.0.1 and stops
them afterwards. It touches no other store. Each line shows which clients believe that they hold the lock, and
which client holds it according to the store.

pawl exits with 0 if the scenario went exactly as predicted, and with 1 otherwise. If a scenario's server is not
installed, pawl skips that scenario and exits with 1.`,
		Example: `  pawl lab run expired
  pawl lab run all --html lab.html`,
		Args:      usageArgs(cobra.ExactArgs(1)),
		ValidArgs: scenarioNames(),
		RunE:      func(_ *cobra.Command, args []string) error { return labRun(p.printer, &f, args[0]) },
	}
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print JSON")
	cmd.Flags().StringVar((*string)(&f.page), "html", "", "also write an HTML timeline to `file`")
	cmd.Flags().BoolVar(&f.keep, "keep", false, "keep the servers running for inspection until Ctrl-C")
	return cmd
}

func scenarioNames() []string {
	names := []string{"all"}
	for _, s := range lab.Scenarios() {
		names = append(names, s.Name)
	}
	return names
}

func labRun(p *console.Printer, f *labFlags, name string) error {
	scenarios := lab.Scenarios()
	if name != "all" {
		s, ok := lab.Find(name)
		if !ok {
			return usage("there is no scenario %s: see pawl lab list", plain.Quote(name))
		}
		scenarios = []lab.Scenario{s}
	}
	if f.keep && len(scenarios) > 1 {
		return usage("--keep works with a single scenario, whose servers keep running until Ctrl-C")
	}
	if err := f.page.check(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return fail(exitInternal, "%v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stopped, signals := make(chan os.Signal, 1), proc.Catch()
	go func() {
		for s := range signals {
			if proc.Stops(s) {
				stopped <- s
				cancel()
				return
			}
		}
	}()
	var reports []lab.Report
	for _, s := range scenarios {
		var unshown error
		lab.Play(ctx, s, lab.Options{Client: []string{self, "lab", labClient}, Over: func(r lab.Report) {
			if ctx.Err() != nil {
				return
			}
			reports = append(reports, r)
			if unshown = showScenario(p, f, reports); unshown == nil && f.keep {
				unshown = showScenarios(p, f, reports)
				p.Note("the servers keep running until Ctrl-C: %s", strings.Join(r.Servers, ", "))
				<-ctx.Done()
			}
		}})
		switch {
		case unshown != nil:
			return unshown
		case ctx.Err() != nil && !f.keep:
			death := proc.Death(<-stopped)
			return &failure{code: death.Code, death: &death}
		}
	}
	if !f.keep {
		if err := showScenarios(p, f, reports); err != nil {
			return err
		}
	}
	return verdict(reports)
}

// showScenario prints the last of reports as text, unless --json is set.
func showScenario(p *console.Printer, f *labFlags, reports []lab.Report) error {
	if f.asJSON {
		return nil
	}
	if len(reports) > 1 {
		fmt.Fprintln(p.Out)
	}
	return stdoutFailure(reports[len(reports)-1].Text(p.Out, func(s string) string { return p.Paint(p.Out, bold, s) }))
}

// showScenarios writes the output that covers all reports: the HTML page and the JSON, if requested.
func showScenarios(p *console.Printer, f *labFlags, reports []lab.Report) error {
	if f.page != "" {
		var b bytes.Buffer
		if err := lab.Page(&b, reports); err != nil {
			return fail(exitInternal, "cannot render the HTML page: %v", err)
		}
		if err := f.page.write(b.Bytes()); err != nil {
			return err
		}
	}
	if f.asJSON {
		return printJSON(p, labResult{reports})
	}
	return nil
}

// labResult is what lab run --json prints.
type labResult struct {
	Scenarios []lab.Report `json:"scenarios"`
}

// verdict returns a failure unless every scenario ran and went as predicted.
func verdict(reports []lab.Report) error {
	var skipped, differ []string
	for _, r := range reports {
		switch {
		case r.Skipped != "":
			skipped = append(skipped, r.Name)
		case !r.AsPredicted():
			differ = append(differ, r.Name)
		}
	}
	switch {
	case len(differ) > 0:
		return fail(exitNo, "not as predicted: %s", strings.Join(differ, ", "))
	case len(skipped) > 0:
		return fail(exitNo, "skipped, so there is no result for: %s", strings.Join(skipped, ", "))
	}
	return nil
}
