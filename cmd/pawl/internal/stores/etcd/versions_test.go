package etcd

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
		{"3.3.27", doctor.Fail, func(e *exam, v string) { e.etcdVersion("", v) }},
		{"3.4.37", doctor.Fail, func(e *exam, v string) { e.etcdVersion("", v) }},
		{"3.4.38", doctor.Pass, func(e *exam, v string) { e.etcdVersion("", v) }},
		{"3.5.22", doctor.Fail, func(e *exam, v string) { e.etcdVersion("", v) }},
		{"3.6.5", doctor.Pass, func(e *exam, v string) { e.etcdVersion("", v) }},
		{"3.7.0", doctor.Pass, func(e *exam, v string) { e.etcdVersion("", v) }},
	} {
		e := &exam{&doctor.Exam{URL: new(storeurl.URL), Report: new(doctor.Report)}}
		test.judge(e, test.version)
		if f := e.Report.Findings; len(f) != 1 || f[0].Status != test.want {
			t.Errorf("version %q: got %+v, want %s", test.version, f, test.want)
		}
	}
}
