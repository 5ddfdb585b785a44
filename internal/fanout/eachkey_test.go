package fanout

import (
	"errors"
	"slices"
	"testing"
)

func TestEachKeyStopsOnlyAtAnOutage(t *testing.T) {
	lost, down := errors.New("lost"), errors.New("down")
	asked := 0
	ask := func(_ int, response error) error {
		asked++
		return response
	}

	got := EachKey(1, []error{nil, lost, nil, down, nil}, ask, func(err error) bool { return errors.Is(err, down) })
	if want := []error{nil, lost, nil, down, down}; !slices.Equal(got, want) || asked != 4 {
		t.Errorf("got %v after %d requests, want %v after 4", got, asked, want)
	}
}
