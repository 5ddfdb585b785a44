package main

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
)

func TestEachCheckOfTheDoctorIsExplained(t *testing.T) {
	for _, c := range open.Checks() {
		if len(c.What) < 10 || len(c.Text) < 100 {
			t.Errorf("%s: got %q and %q, want an explanation", c.ID, c.What, c.Text)
		}
		found, ok := open.Explain(strings.ToLower(c.ID))
		if !ok || found != c {
			t.Errorf("Explain(%s): got %+v, %t, want the same", c.ID, found, ok)
		}
	}
}
