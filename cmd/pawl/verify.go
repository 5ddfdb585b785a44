package main

import (
	"bytes"
	"context"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/verify"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/wire"
)

func (p *program) verifyCommand() *cobra.Command {
	clients, duration := 16, 30*time.Second
	var asJSON bool
	var page htmlFile
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Test a store's locks under injected faults",
		Long: `Test whether a store's locks are safe. Clients contend for locks while pawl injects faults: it pauses clients
between a grant and its use, delays or drops responses, and cuts connections. Then it checks that

  - no two clients relied on the same lock concurrently
  - tokens increased with each grant
  - a resource that checks tokens accepted no out-of-order write
  - the store dropped no lock before it expired (allowed with an explicit quarantine, because nobody else can
    acquire the lock then)

pawl exits with 0 if all checks pass, and with 1 otherwise. If no renewal succeeds, it fails without a verdict.

The test reads and writes only new locks, with random names under pawl-verify/, and releases them afterwards.
As for any lock, the store retains the last token: the file store for a day, and Redis for up to a day.

The faults affect only the test's clients and connections, never the store. To test a store failure, restart the
store or trigger a failover during the run. Do so several times, because few locks are held at any moment, and one
failure may miss them all. Ctrl-C stops the test early and prints the results so far.`,
		Example: `  pawl verify --url redis://r1 --duration 1m
  pawl verify --url redis+sentinel://s1,s2,s3/main --clients 20 --html verify.html
  pawl verify --json >verify.json    # exits with 0 only if all checks pass`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			switch {
			case clients < 2 || clients > 1000:
				return usage("--clients %d: must be from 2 to 1000", clients)
			case duration < time.Second:
				return usage("--duration %v: must be 1s or more", duration)
			}
			if err := page.check(); err != nil {
				return err
			}
			s, err := p.stores.openStore()
			if err != nil {
				return err
			}
			defer s.Close()
			if _, err := inspectKey(s, verify.Prefix, driver.Query{Limit: 1, AllowStale: true}); err != nil {
				return err
			}
			p.printer.Note("%s contend for locks on %s for %s", plain.Count(clients, "client", "clients"), s.name, plain.Duration(duration))
			ctx := untilStopped()
			again := func(lay func() *verify.Wire) (driver.Backend, error) { return s.openForAnotherClient(ctx, lay) }
			r, err := verify.Run(ctx, verify.Config{
				Connect: again, Forgets: opening.Duration(s.target, open.StoreOf(s.target).Forgets) > 0, Clients: clients, Duration: duration,
			})
			if err != nil {
				return inspectFailure(s, err)
			}
			switch {
			case len(r.Violations) > 0:
			case !r.Conclusive():
				return inconclusiveFailure(s, r)
			case r.Silent != nil:
				return fail(exitUnreachable, "cannot verify %s, which has stopped responding: %s. Until then, %s showed no violation", s.name,
					plain.Text(storeerror.Reason(r.Silent)), plain.Count(r.Acquired, "lock", "locks"))
			}
			if page != "" {
				if err := page.write(r.Page(s.name)); err != nil {
					return err
				}
			}
			if asJSON {
				err = printJSON(p.printer, verifyToJSON(s.name, clients, r))
			} else {
				err = printVerdict(p.printer, s.name, clients, r, page)
			}
			if err == nil && len(r.Violations) > 0 {
				return &failure{code: exitNo}
			}
			return err
		},
	}
	cmd.Flags().IntVar(&clients, "clients", clients, "`number` of clients")
	cmd.Flags().Var(durationFlag{value: &duration}, "duration", "how long the test runs")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().StringVar((*string)(&page), "html", "", "also write an HTML timeline of lock holders to `file`")
	return cmd
}

// openForAnotherClient opens a backend for one more simulated process of pawl verify. The backend
// reaches each server through a [verify.Wire], which injects faults into its requests. The argument
// lay creates one such Wire per call.
func (s *store) openForAnotherClient(ctx context.Context, lay func() *verify.Wire) (driver.Backend, error) {
	switch {
	case s.target.Promises().Private:
		return lay().Backend(shared{s.Backend}), nil
	case s.target.Kind().Local:
		b, err := s.target.Open()
		if err != nil {
			return nil, err
		}
		return lay().Backend(b), nil
	}
	b, err := open.WithFaultyDialer(s.target, func() *wire.Wire { return &lay().Net }).Open()
	if err != nil {
		return nil, err
	}
	select {
	case <-doctor.ConnectAhead(b):
	case <-ctx.Done():
	}
	return s.password.WithRelogin(b), nil
}

// shared wraps a backend that several simulated clients share, and ignores their calls of Close.
type shared struct{ driver.Backend }

// Close implements driver.Backend.
func (shared) Close() error { return nil }

// untilStopped returns a context that is cancelled by the first stop signal. After that, SIGINT,
// SIGTERM or SIGHUP kills the process immediately, without cleanup.
func untilStopped() context.Context {
	ctx, stop := context.WithCancel(context.Background())
	signals := proc.Catch()
	go func() {
		for s := range signals {
			if proc.Stops(s) {
				stop()
				signal.Reset(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
				return
			}
		}
	}()
	return ctx
}

// inconclusiveFailure returns the failure for a run that had no hand-over or no renewal, and so proves
// nothing.
func inconclusiveFailure(s *store, r *verify.Result) *failure {
	code, why := exitUnreachable, "use a longer --duration"
	if r.Trouble != nil {
		why = "the last error is: " + plain.Text(storeerror.Reason(r.Trouble))
		if classify(r.Trouble) == exitDenied {
			code = exitDenied
		}
	}
	lacks := "went from one client to another"
	if r.HandedOver > 0 {
		lacks = "was renewed"
	}
	return fail(code, "cannot verify %s: %s in %s, and none %s; %s", s.name,
		plain.Count(r.Acquired, "lock was granted", "locks were granted"), plain.Duration(r.Took), lacks, why)
}

// verifyResult is what verify --json prints.
type verifyResult struct {
	Backend    string          `json:"backend"`
	Sound      bool            `json:"sound"`
	Clients    int             `json:"clients"`
	Took       int64           `json:"took_ms"`
	TTL        int64           `json:"ttl_ms"`
	Grants     int             `json:"grants"`
	Handovers  int             `json:"handovers"` // grants to a different client than the previous holder
	WaitP50    int64           `json:"wait_p50_ms"`
	WaitP99    int64           `json:"wait_p99_ms"`
	FirstFence uint64          `json:"first_fence"`
	LastFence  uint64          `json:"last_fence"`
	Refused    int             `json:"refused_writes"` // writes that were rejected for a stale token
	Forgotten  int             `json:"forgotten"`      // locks that the store took from their holders before the TTL expired
	Left       int             `json:"left"`           // claims that remain in the store, although they were released or should have expired
	Faults     faultsJSON      `json:"faults"`
	Violations []violationJSON `json:"violations"`
}

type faultsJSON struct {
	Pauses  int `json:"pauses"`
	Delays  int `json:"delays"`
	Lost    int `json:"lost_replies"`
	Outages int `json:"cut_connections"`
}

type violationJSON struct {
	Property string `json:"property"`
	Lock     string `json:"lock"`
	What     string `json:"what"`
}

func verifyToJSON(name string, clients int, r *verify.Result) verifyResult {
	j := verifyResult{
		Backend: name, Sound: len(r.Violations) == 0, Clients: clients, Took: r.Took.Milliseconds(), TTL: r.TTL.Milliseconds(),
		Grants: r.Acquired, Handovers: r.HandedOver, WaitP50: r.Wait(0.5).Milliseconds(), WaitP99: r.Wait(0.99).Milliseconds(),
		FirstFence: r.First, LastFence: r.Last, Refused: r.Refused, Forgotten: r.Early, Left: r.Left,
		Faults:     faultsJSON{r.Faults[verify.Pause], r.Faults[verify.Delay], r.Faults[verify.Loss], r.Faults[verify.Outage]},
		Violations: []violationJSON{},
	}
	for _, v := range r.Violations {
		j.Violations = append(j.Violations, violationJSON{v.Property, v.Key, v.What})
	}
	return j
}

// toldViolations is the maximum number of violations that the text output describes.
const toldViolations = 5

func printVerdict(p *console.Printer, name string, clients int, r *verify.Result, page htmlFile) error {
	var b bytes.Buffer
	if n := len(r.Violations); n > 0 {
		fmt.Fprintf(&b, "%s: locks on %s are not safe\n", p.Paint(p.Out, alarm, "BROKEN"), name)
		for _, v := range r.Violations[:min(n, toldViolations)] {
			fmt.Fprintf(&b, "  %s: %s\n", verify.Title(v), plain.Text(v.What))
		}
		if n > toldViolations {
			fmt.Fprintf(&b, "  and %d more\n", n-toldViolations)
		}
	} else {
		fmt.Fprintf(&b, "%s: locks on %s passed all checks\n", p.Paint(p.Out, bold, "sound"), name)
	}
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	row := func(what, format string, args ...any) {
		fmt.Fprintf(w, "  %s\t"+format+"\n", append([]any{what}, args...)...)
	}
	row("grants", "%d among %d clients in %s, including %d hand-overs between clients", r.Acquired, clients, plain.Duration(r.Took), r.HandedOver)
	row("waits", "median %s, 99th percentile %s", plain.Duration(r.Wait(0.5)), plain.Duration(r.Wait(0.99)))
	row("tokens", "%d to %d", r.First, r.Last)
	var faults []string
	for _, f := range []verify.Fault{verify.Pause, verify.Delay, verify.Loss, verify.Outage} {
		faults = append(faults, fmt.Sprintf("%d %s", r.Faults[f], f))
	}
	row("faults", "%s", strings.Join(faults, ", "))
	row("late writes", "%d rejected for a stale token", r.Refused)
	if r.Early > 0 {
		row("forgotten", "%s that the store dropped before expiry", plain.Count(r.Early, "lock", "locks"))
	}
	if r.Left > 0 {
		row("left", "%s under %s that could not be released", plain.Count(r.Left, "lock request", "lock requests"), verify.Prefix)
	}
	_ = w.Flush() // writing to a buffer can't fail
	switch {
	case page != "":
		fmt.Fprintf(&b, "%s has a timeline of the holders\n", plain.Text(string(page)))
	case len(r.Violations) > 0:
		fmt.Fprintf(&b, "add --html FILE for a timeline of the holders\n")
	}
	_, err := p.Out.Write(b.Bytes())
	return stdoutFailure(err)
}
