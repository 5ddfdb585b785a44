package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// examination is the time limit for pawl doctor. It is this long because the checks of an unresponsive
// server take several request timeouts.
const examination = time.Minute

func (p *program) doctorCommand() *cobra.Command {
	var asJSON bool
	var require []string
	var explain string
	o := doctor.Options{TTL: pawl.DefaultTTL}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check the store's setup and report its guarantees",
		Example: `  pawl doctor --url redis://r1
  pawl doctor --require exclusive,durable --ttl 1m    # in a deployment: exit 78 if the store can't guarantee that
  pawl doctor --explain REDIS-EVICTION
  pawl doctor --json | jq '.checks[] | select(.status == "FAIL")'`,
		Long: `Check the store's settings, clock and latency, and your permissions. Each check reports PASS, WARN, FAIL, or
UNKNOWN if the store does not provide the information, and names the setting to change. A table then shows which
guarantees survive each kind of failure:

  exclusion  no two holders work concurrently
  fencing    tokens keep increasing, so a resource that checks them rejects a holder that has lost the lock
  liveness   the lock can be acquired again

pawl doctor is read-only unless you pass --probe, except that on S3 it tests the server by writing a few objects
that are not locks. It exits with 1 if a check failed, and with 78 if a guarantee listed in --require is missing
or can't be confirmed. With -q it prints nothing.

--require exclusive checks that a restart, a failover or a network partition can't result in two holders. It
ignores paused holders, which no store can prevent, and clock steps, which you can prevent yourself.`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("explain") {
				return explainCheck(p.printer, explain)
			}
			for _, promise := range require {
				if !slices.Contains(promises, promise) {
					return usage("--require %s: choose one or more of %s", plain.Quote(promise), strings.Join(promises, ", "))
				}
			}
			if o.TTL <= 0 {
				return usage("--ttl 0: every lock needs a positive TTL, such as 30s")
			}
			if err := p.stores.requireChosenStore(cmd); err != nil {
				return err
			}
			report, err := p.examine(o)
			if err != nil {
				return err
			}
			switch {
			case p.printer.Quiet:
			case asJSON:
				err = printJSON(p.printer, report)
			default:
				err = printReport(p.printer, report)
			}
			if err != nil {
				return err
			}
			return diagnosis(report, require)
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&require, "require", nil, "exit 78 unless the store has these `guarantees`: "+strings.Join(promises, ", "))
	flags.Var(durationFlag{value: &o.TTL}, "ttl", "the longest TTL of your locks")
	flags.BoolVar(&o.Probe, "probe", false, "also acquire, renew and release a test lock")
	flags.BoolVar(&asJSON, "json", false, "print JSON")
	flags.StringVar(&explain, "explain", "", "print why the check with this `ID` matters, and what to do")
	_ = cmd.RegisterFlagCompletionFunc("explain", cobra.FixedCompletions(checkIDs(), cobra.ShellCompDirectiveNoFileComp)) // once
	return cmd
}

// examine runs the doctor's checks on the selected store.
func (p *program) examine(o doctor.Options) (*doctor.Report, error) {
	target, err := p.stores.target()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), examination)
	defer cancel()
	o.StoreFlags = p.stores.storeFlags()
	report, err := open.Examine(ctx, target, o)
	if err != nil {
		err = whyUnreachable(target, err)
		return nil, fail(classify(err), "cannot %s %s: %s", storeerror.FailureVerb(err), target, plain.Text(storeerror.Reason(err)))
	}
	return report, nil
}

// whyUnreachable refines err, the doctor's error for a store that seems to be down. It returns the
// more specific error that pawl run would report, or err if it finds none. With TLS, it sends a
// request through a normal backend, because on the doctor's own connections a rejected certificate
// looks like a server that does not respond.
func whyUnreachable(target *storeurl.URL, err error) error {
	err = (&store{target: target}).explain(err)
	if classify(err) != exitUnreachable || !target.Secure() {
		return err
	}
	backend, why := target.Open()
	if why != nil {
		return err
	}
	defer backend.Close()
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	if _, why := backend.Inspect(ctx, "pawl-doctor", driver.Query{Limit: 1, AllowStale: true}); why != nil && storeerror.Denied(why) {
		return why
	}
	return err
}

// diagnosis returns a failure if the store lacks a guarantee in require, or if a check has failed.
func diagnosis(r *doctor.Report, require []string) error {
	for _, promise := range require {
		switch c := r.Promises.Of(promise); c.Answer {
		case doctor.Yes:
		case doctor.Unsure:
			return fail(exitConfig, "cannot confirm that %s meets --require %s: %s", r.Store, promise, plain.Text(c.Why))
		default:
			return fail(exitConfig, "%s does not meet --require %s: %s", r.Store, promise, plain.Text(c.Why))
		}
	}
	if n := r.Failed(); n > 0 {
		first := r.Findings[slices.IndexFunc(r.Findings, func(f doctor.Finding) bool { return f.Status == doctor.Fail })]
		return fail(exitNo, "%s failed: for details, run pawl doctor --explain %s", plain.Count(n, "check", "checks"), first.ID)
	}
	return nil
}

func printReport(p *console.Printer, r *doctor.Report) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n\n", r.Store, plain.Text(r.Kind))
	const indent = 30
	for _, f := range r.Findings {
		status := fmt.Sprintf("%-8s", f.Status)
		switch f.Status {
		case doctor.Fail:
			status = p.Paint(p.Out, alarm, status)
		case doctor.Warn:
			status = p.Paint(p.Out, bold, status)
		}
		what := plain.Text(f.What)
		if where := r.Where(f); where != "" {
			what = plain.Text(where) + ": " + what
		}
		fmt.Fprintf(&b, "%s %-*s%s\n", status, indent-9, f.ID, what)
		if f.Do != "" {
			fmt.Fprintf(&b, "%*s-> %s\n", indent, "", plain.Text(f.Do))
		}
	}
	if slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool { return strings.HasPrefix(f.Do, "CONFIG SET ") }) {
		b.WriteString("\nCONFIG SET does not survive a restart. Run CONFIG REWRITE, or add the setting to the server's configuration.\n")
	}
	b.WriteString("\n")
	var reasons []string
	w := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	fmt.Fprintf(w, "Guarantees under failure\texclusion\tfencing\tliveness\n")
	for _, g := range r.Guarantees {
		cells := ""
		for _, c := range []doctor.Cell{g.Exclusion, g.Fencing, g.Liveness} {
			cells += "\t" + string(c.Answer)
			if (c.Answer == doctor.No || c.Answer == doctor.Unsure) && c.Why != "" {
				if !slices.Contains(reasons, c.Why) {
					reasons = append(reasons, c.Why)
				}
				cells += fmt.Sprintf(" [%d]", slices.Index(reasons, c.Why)+1)
			}
		}
		fmt.Fprintf(w, "%s%s\n", g.Fault, cells)
	}
	_ = w.Flush() // writing to a buffer can't fail
	for i, why := range reasons {
		fmt.Fprintf(&b, "[%d] %s\n", i+1, plain.Text(why))
	}
	_, err := fmt.Fprint(p.Out, b.String())
	return stdoutFailure(err)
}

// explainCheck prints the description of the check id, for --explain.
func explainCheck(p *console.Printer, id string) error {
	c, ok := open.Explain(id)
	if !ok {
		ids := checkIDs()
		return usage("--explain %s: no check has that ID%s. The IDs are %s", plain.Quote(id), plain.Suggestion(strings.ToUpper(id), ids), strings.Join(ids, ", "))
	}
	_, err := fmt.Fprintf(p.Out, "%s: %s\n%s\n", c.ID, c.What, c.Text)
	return stdoutFailure(err)
}

func checkIDs() (ids []string) {
	for _, c := range open.Checks() {
		ids = append(ids, c.ID)
	}
	return ids
}
