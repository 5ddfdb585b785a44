package roll

import (
	"testing"
	"time"
)

func TestWhichMasterCanVouchForALease(t *testing.T) {
	for _, c := range []struct {
		name, owner string
		apart       bool
		left        time.Duration
		want        bool
	}{
		{"the new master has it", "new", false, time.Hour, true},
		{"the new master lacks it", "new", false, 0, false},
		{"the earlier master still answers", "old", false, time.Hour, false},
		{"only the roll has moved", "old", true, time.Hour, true},
		{"the roll has moved, and the lease is gone", "old", true, 0, false},
	} {
		r := &Client{epoch: time.Now()}
		if got := r.vouchesFor(c.owner, "new", c.apart, Claim{TTL: time.Minute}, c.left); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
