package file

import (
	"time"

	"github.com/pawlock/pawl/internal/rule"
)

// unknownBoot stands in for the boot ID on systems that have none. There, a reboot is detected only
// if the uptime is lower than the one in the record. Otherwise the claims from before the reboot
// stay until their TTL expires.
const unknownBoot = "-"

// A clock measures the time since the machine booted, including time spent suspended. Unlike the wall
// clock, it can't be set.
type clock struct {
	boot  string // a unique ID of this boot, or unknownBoot if the system provides none
	since func() (time.Duration, error)
	wall  func() time.Time
}

// at returns the current time for a record whose latest header is h. It also reports whether h was
// written during the current boot.
func (c clock) at(h header) (now rule.Instant, same bool, err error) {
	since, err := c.since()
	if err != nil {
		return now, false, err
	}
	same = h.boot == c.boot
	if since < h.clock && same {
		if c.boot == unknownBoot {
			same = false
		} else {
			// Never let the clock go backwards. A clock that stands still only makes claims last longer,
			// which is safe.
			since = h.clock
		}
	}
	return rule.Instant{Clock: since, Wall: c.wall()}, same, nil
}
