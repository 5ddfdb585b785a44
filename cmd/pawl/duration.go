package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/waiting"
)

// forever is the duration that means no time limit.
const forever = waiting.Forever

// A durationFlag accepts durations such as 30s, 5m, 1h30m and 2d4h. A number without a unit means
// seconds, and may have a fraction.
type durationFlag struct {
	value   *time.Duration
	forever bool // the word "forever" is allowed
}

// String implements pflag.Value.
func (f durationFlag) String() string {
	switch {
	case f.value == nil || *f.value == 0:
		return ""
	case *f.value == forever:
		return "forever"
	}
	return f.value.String()
}

// Set implements pflag.Value.
func (f durationFlag) Set(s string) error {
	if f.forever && input.Trim(s) == "forever" {
		*f.value = forever
		return nil
	}
	d, err := parseDuration(s)
	if err != nil {
		return err
	}
	*f.value = d
	return nil
}

// Type implements pflag.Value.
func (f durationFlag) Type() string { return "duration" }

func parseDuration(s string) (time.Duration, error) {
	s = input.Trim(s)
	if seconds, err := strconv.ParseFloat(s, 64); err == nil {
		switch {
		case math.IsNaN(seconds):
			return 0, fmt.Errorf("%q is not a number", s)
		case seconds < 0:
			return 0, fmt.Errorf("%q is negative", s)
		case seconds > float64(math.MaxInt64/int64(time.Second)):
			return 0, fmt.Errorf("%q is too long", s)
		}
		return time.Duration(seconds * float64(time.Second)), nil
	}
	d, err := parseUnits(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%q is not a duration: write 30s, 5m, 1h30m, 2d or a number of seconds", s)
	case d < 0:
		return 0, fmt.Errorf("%q is negative", s)
	}
	return d, nil
}

// parseUnits is like time.ParseDuration, but also accepts a leading number of days, such as 2d4h. A
// day is 24 hours.
func parseUnits(s string) (time.Duration, error) {
	days, rest, ok := strings.Cut(s, "d")
	if !ok || strings.Trim(days, "0123456789.") != "" || strings.ContainsAny(rest, "+-") || rest != strings.TrimRight(rest, "0123456789.") {
		return time.ParseDuration(s)
	}
	return time.ParseDuration(strings.Repeat(days+"h", 24) + rest) // "2d" becomes "2h" repeated 24 times, so that ParseDuration checks the sum for overflow
}
