package forpid

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
)

// A fixedState is a store whose Inspect always returns the same.
type fixedState struct {
	driver.Backend
	state driver.State
}

func (f fixedState) Inspect(context.Context, string, driver.Query) (driver.State, error) {
	return f.state, nil
}

func TestALockIsForgottenOnlyInAPauseAndWithItsToken(t *testing.T) {
	client, err := pawl.New(memory.New(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	paused := []driver.Pause{{Left: time.Second}}
	for _, test := range []struct {
		name  string
		state driver.State
		want  bool
	}{
		{"empty restart", driver.State{Pauses: paused}, true},
		{"release, and a restart that has lost nothing", driver.State{Pauses: paused, Last: lease.Token().Number}, false},
		{"release, and the token has expired", driver.State{}, false},
	} {
		if got := forgotten(fixedState{state: test.state}, lease); got != test.want {
			t.Errorf("%s: got %t, want %t", test.name, got, test.want)
		}
	}
}
