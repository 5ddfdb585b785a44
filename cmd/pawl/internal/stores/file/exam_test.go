package file

import (
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// No test can mount a disk of other machines.
func TestLocksOfOtherMachines(t *testing.T) {
	for _, test := range []struct {
		name  string
		local bool
		want  doctor.Status
	}{{"NFS", false, doctor.Fail}, {"", true, doctor.Pass}} {
		e := &exam{&doctor.Exam{Report: new(doctor.Report)}}
		e.reach(test.name, test.local)
		if f := e.Report.Findings; len(f) != 1 || f[0].Status != test.want {
			t.Errorf("a directory on %q: got %+v, want %s", test.name, f, test.want)
		}
	}
}
