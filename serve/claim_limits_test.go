package serve_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
)

type hintingBackend struct{ driver.Backend }

func (b hintingBackend) Traits() driver.Traits {
	t := b.Backend.Traits()
	t.MaxTTL, t.MaxTTLHint = time.Minute, "Try another prefix"
	return t
}

func TestOnlyATimeThatIsTooLongGetsTheHintOfTheStore(t *testing.T) {
	h := newHandler(t, hintingBackend{memory.New(nil)}, nil)
	for field, tooLong := range map[string]int{"ttl_ms": 60_001, "every_ms": 65_456} {
		for value, hinted := range map[int]bool{tooLong: true, -1: false} {
			got := fmt.Sprint(want(t, 400, h, "POST", "/v1/acquire", object{"key": "k", field: value}))
			if strings.Contains(got, "Try another prefix") != hinted {
				t.Errorf("%s %d: got %s, want the hint: %t", field, value, got, hinted)
			}
		}
	}
}

func TestTheServersMinimumTTLIsNotBlamedOnTheStore(t *testing.T) {
	h := newHandler(t, memory.New(nil), nil)
	got := fmt.Sprint(want(t, 400, h, "POST", "/v1/acquire", object{"key": "k", "ttl_ms": 99}))
	if !strings.Contains(got, "pawl serve") || !strings.Contains(got, "100ms") {
		t.Errorf("got %s, want pawl serve's limit of 100ms", got)
	}
}
