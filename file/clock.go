package file

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// unknownBoot stands in for the boot ID on systems that have none. There, a reboot is detected only
// if the uptime is lower than the one in the record. Otherwise the claims from before the reboot
// stay until their TTL expires.
const unknownBoot = "-"

// A clock measures the time since the machine started, sleep included. Nobody can set it.
type clock struct {
	boot  string // differs between any two boots; unknownBoot if boots have no names
	since func() (time.Duration, error)
	wall  func() time.Time
}

// at returns the present instant for a line whose last header is h. It reports whether h
// was written in this boot.
func (c clock) at(h header) (now driver.Instant, same bool, err error) {
	since, err := c.since()
	if err != nil {
		return now, false, err
	}
	same = h.boot == c.boot
	if since < h.clock && same {
		if c.boot == unknownBoot {
			same = false
		} else {
			since = h.clock // never let the clock go back: claims then last longer, not shorter
		}
	}
	return driver.Instant{Clock: since, Wall: c.wall()}, same, nil
}
