package doctor

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Fields maps names to values, such as a server's settings or statistics.
type Fields map[string]string

// Number returns the named field as an integer, or 0 if it is missing.
func (f Fields) Number(name string) int64 {
	n, _ := strconv.ParseInt(f[name], 10, 64)
	return n
}

// Size formats a number of bytes with a binary unit.
func Size(n int64) string {
	for _, unit := range []string{"B", "KiB", "MiB"} {
		if n < 10<<10 {
			return fmt.Sprintf("%d %s", n, unit)
		}
		n >>= 10
	}
	return fmt.Sprintf("%d GiB", n)
}

// ParseFields reads lines of the form name:value.
func ParseFields(text string) Fields {
	f := Fields{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			f[name] = value
		}
	}
	return f
}

// Span parses s as an integer, and multiplies it by unit: Span("5", time.Second) is five seconds. It
// returns 0 if s is invalid, negative or too large.
func Span(s string, unit time.Duration) time.Duration {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > int64(1<<62)/int64(unit) {
		return 0
	}
	return time.Duration(n) * unit
}
