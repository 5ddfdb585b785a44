package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
)

func (p *program) renewCommand() *cobra.Command {
	var f handleFlags
	var ttl time.Duration
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "renew LOCK --handle HANDLE",
		Short: "Renew a lock from pawl acquire, restarting its TTL",
		Example: `  pawl renew deploy --handle-file h
  pawl renew deploy   # uses PAWL_HANDLE, from pawl acquire --export`,
		Long: `Restart the TTL of a lock acquired with pawl acquire. If the lock was lost, pawl exits with 79.
It never reacquires the lock.

The last renewal to reach the store sets the TTL, so if you change it with --ttl, rely only on the shortest
TTL that you have used with this handle. The --for-pid background process keeps the original TTL.
PAWL_TTL and the configured ttl apply only if they are longer than the original TTL.`,
		Args:              usageArgs(cobra.ExactArgs(1)),
		ValidArgsFunction: p.completeLock,
		RunE: func(cmd *cobra.Command, args []string) error {
			hs, s, err := p.withHandle(&f, args[0], p.stores.openStore)
			if err != nil {
				return err
			}
			defer s.Close()
			for i := range hs {
				// A configured TTL is a default for new locks. It must not shorten a lock whose holder
				// relies on the --ttl of pawl acquire.
				if !p.settings.wasTyped("ttl") && ttl <= hs[i].TTL {
					continue
				}
				if err := driver.ValidateTTL("--ttl", ttl, s.Traits()); err != nil {
					return usage("%v", err)
				}
				hs[i].TTL = ttl
			}
			leases, err := resumeAll(s, nil, hs, "not renewed")
			if err != nil || !asJSON {
				return err
			}
			ends := forever
			for _, l := range leases {
				ends = min(ends, time.Until(l.Deadline()))
			}
			return printJSON(p.printer, renewalOf(hs[0], hs[0].TTL, ends))
		},
	}
	f.add(cmd)
	cmd.Flags().Var(durationFlag{value: &ttl}, "ttl", "new TTL (default the original TTL)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// renewal is what renew --json and check --json print.
type renewal struct {
	Lock   string `json:"lock"`
	Fence  uint64 `json:"fence"`
	Holder string `json:"holder"`
	TTL    int64  `json:"ttl_ms"`
	EndsIn int64  `json:"lease_ends_in_ms"`
}

func renewalOf(h handle.Handle, ttl, ends time.Duration) renewal {
	return renewal{Lock: h.Key, Fence: h.Token, Holder: h.ID, TTL: ttl.Milliseconds(), EndsIn: ends.Milliseconds()}
}
