package config

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// CheckSpelling returns an error if a PAWL_ variable is one typing error away from one of the
// variables in wanted, and that one is not set. Any other unknown variable may be the user's own.
func CheckSpelling(wanted []string) error {
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(input.Trim(name), "PAWL_") || input.Trim(value) == "" {
			continue
		}
		for _, meant := range wanted {
			if OneEditApart(name, meant) && input.Trim(os.Getenv(meant)) == "" {
				return fmt.Errorf("%s is set, but pawl has no such setting: rename it to %s, or to something else if it is your own", plain.Quote(name), meant)
			}
		}
	}
	return nil
}

// OneEditApart reports whether a becomes b if you add, remove or replace a character, or swap two
// adjacent ones.
func OneEditApart(a, b string) bool {
	x, y := []rune(a), []rune(b)
	for len(x) > 0 && len(y) > 0 && x[0] == y[0] {
		x, y = x[1:], y[1:]
	}
	for len(x) > 0 && len(y) > 0 && x[len(x)-1] == y[len(y)-1] {
		x, y = x[:len(x)-1], y[:len(y)-1]
	}

	swapped := len(y) == 2 && slices.Equal(x, []rune{y[1], y[0]})
	return max(len(x), len(y)) == 1 || swapped
}

// SetButEmpty reports whether the variable exists, and has no value.
func SetButEmpty(variable string) bool {
	value, set := os.LookupEnv(variable)
	return set && input.Trim(value) == ""
}
