package doctor_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

func TestOnlyDistanceShortensTheMeasurementOfLatency(t *testing.T) {
	for _, test := range []struct {
		name         string
		first, later time.Duration
		want         int
	}{
		{"nearby", time.Millisecond, time.Millisecond, 20},
		{"nearby with a stall", 3 * time.Second, time.Millisecond, 20},
		{"distant", 90 * time.Millisecond, 90 * time.Millisecond, 5},
	} {
		times := []time.Duration{test.first}
		for doctor.NeedsMoreSamples(times) {
			times = append(times, test.later)
		}
		if len(times) != test.want {
			t.Errorf("%s: got %d samples, want %d", test.name, len(times), test.want)
		}
	}
}
