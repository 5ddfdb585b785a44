// Package quiet makes clients that log no outage. The commands report one in their own words, and not at all
// with -q, because cron mails each line.
package quiet

import (
	"cmp"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
)

// Client is like [pawl.New].
func Client(b driver.Backend, options *pawl.Options) (*pawl.Client, error) {
	o := *cmp.Or(options, new(pawl.Options))
	observer := *cmp.Or(o.Observer, new(pawl.Observer))
	observer.Outage = func(string, error) {}
	o.Observer = &observer
	return pawl.New(b, &o)
}
