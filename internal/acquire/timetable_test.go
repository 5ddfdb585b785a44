package acquire

import (
	"testing"
	"time"
)

// A waiter is fifth in the queue for two permits, 10 ms from the store.
func TestWhenASemaphoresWaiterTriesAndLeaves(t *testing.T) {
	const ms, roundTrip = time.Millisecond, 10 * time.Millisecond
	for name, test := range map[string]struct {
		laterLocks              int
		finalTryLeft, leaveLeft time.Duration // before the deadline
	}{
		"alone":                  {0, 50 * ms, 20 * ms},
		"with three later locks": {3, 80 * ms, 50 * ms},
	} {
		c := &Config{TTL: time.Minute, Timed: true, Permits: 2, LaterLocks: test.laterLocks}
		var table timetable
		left := time.Second
		for _, want := range []time.Duration{test.finalTryLeft, test.leaveLeft} {
			if table.leaving {
				t.Fatalf("%s: it leaves with %v left", name, left)
			}
			table.held(c, 5, roundTrip)
			left -= table.setAlarm(c, 5, roundTrip, Never, Moment{Left: left})
			table.alarm()
			if left != want {
				t.Errorf("%s: got an alarm with %v left, want %v", name, left, want)
			}
		}
		if !table.leaving {
			t.Errorf("%s: it stays after both alarms", name)
		}
	}
}

// After a slow first response, it seems to be time to leave before the next refresh.
func TestAWaiterDoesNotLeaveBeforeItsFinalTry(t *testing.T) {
	const roundTrip = 400 * time.Millisecond
	c := &Config{TTL: 600 * time.Millisecond, Timed: true, Permits: 2}
	var table timetable
	table.held(c, 5, roundTrip)
	d := table.setAlarm(c, 5, roundTrip, Never, Moment{Left: 600 * time.Millisecond})
	table.alarm()
	if d != c.TTL/3 || table.leaving {
		t.Errorf("got an alarm after %v, and leaving %v, want a refresh after %v", d, table.leaving, c.TTL/3)
	}
}
