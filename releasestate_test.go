package pawl

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pawlock/pawl/driver"
)

func TestOnlyTheStoresDecisionSettlesARelease(t *testing.T) {
	silence := errors.New("no response")
	expired, forced := &LostError{Reason: driver.Expired}, &LostError{Reason: driver.Forced}
	for name, test := range map[string]struct {
		responses []error
		want      error
		settled   bool
	}{
		"a success":                   {[]error{nil}, nil, true},
		"a loss":                      {[]error{expired}, expired, true},
		"no response":                 {[]error{silence}, silence, false},
		"no response, twice":          {[]error{silence, silence}, silence, false},
		"a loss to its own first try": {[]error{silence, expired}, nil, true},
		"a forced loss on a retry":    {[]error{silence, forced}, forced, true},
	} {
		var state releaseState
		var got error
		for i, response := range test.responses {
			state.begin()
			inFlight := state.inFlight()
			var repeated bool
			repeated, got = state.finish(response, describeRelease)
			<-inFlight
			if repeated != (i > 0) || state.inFlight() != nil {
				t.Errorf("%s, release %d: repeated is %v, and in flight is %v", name, i+1, repeated, state.inFlight())
			}
		}
		if !errors.Is(got, test.want) || state.isSettled() != test.settled {
			t.Errorf("%s: got %v, settled %v, want %v, settled %v", name, got, state.isSettled(), test.want, test.settled)
		}
		if test.settled && !errors.Is(state.result(), test.want) {
			t.Errorf("%s: a later Release would get %v, want %v", name, state.result(), test.want)
		}
	}
}

func describeRelease(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("release: %w", err)
}

func TestAReleaseThatWasGivenUpIsNotOwed(t *testing.T) {
	var state releaseState
	state.giveUp()
	if !state.isSettled() || state.result() != nil {
		t.Errorf("got settled %v with %v, want true with nil", state.isSettled(), state.result())
	}
}
