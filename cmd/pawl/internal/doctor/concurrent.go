package doctor

import (
	"slices"

	"github.com/pawlock/pawl/internal/fanout"
)

// AtOnce is how many checks or requests of one kind the doctor runs concurrently.
const AtOnce = 16

// Concurrently runs checks at the same time, so that their round trips don't add up. It then records
// their findings in the order of checks.
//
// Each check gets its own copy of e, in which it sees the earlier findings and its own. It may change that
// copy only by adding findings.
func (e *Exam) Concurrently(checks []func(*Exam)) {
	found := make([][]Finding, len(checks))
	fanout.Each(AtOnce, checks, func(i int, check func(*Exam)) {
		report := *e.Report
		report.Findings = slices.Clone(report.Findings)
		for i := range report.Findings {
			report.Findings[i].Servers = slices.Clone(report.Findings[i].Servers)
		}

		own := *e
		own.Report = &report
		own.added = nil
		check(&own)
		found[i] = own.added
	})

	for _, f := range slices.Concat(found...) {
		e.add(f)
	}
}
