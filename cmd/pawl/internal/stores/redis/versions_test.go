package redis

import (
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/storeurl"
)

// These versions can't be installed here, so only their numbers are tested.
func TestVersions(t *testing.T) {
	for _, test := range []struct {
		version string
		want    doctor.Status
		judge   func(*exam, string)
	}{
		{"5.0.14", doctor.Fail, func(e *exam, v string) { e.version(&server{info: doctor.Fields{"redis_version": v}}) }},
		{"6.2.14", doctor.Warn, func(e *exam, v string) { e.version(&server{info: doctor.Fields{"redis_version": v}}) }},
		{"7.0.0", doctor.Pass, func(e *exam, v string) { e.version(&server{info: doctor.Fields{"redis_version": v}}) }},
		{"10.1.0", doctor.Pass, func(e *exam, v string) { e.version(&server{hello: doctor.Fields{"version": v}}) }},
		{"", doctor.Unknown, func(e *exam, v string) { e.version(new(server)) }},
	} {
		e := &exam{Exam: &doctor.Exam{URL: new(storeurl.URL), Report: new(doctor.Report)}}
		test.judge(e, test.version)
		if f := e.Report.Findings; len(f) != 1 || f[0].Status != test.want {
			t.Errorf("version %q: got %+v, want %s", test.version, f, test.want)
		}
	}
}
