package zookeeper

import (
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

func TestQuorumNeedsThreeVoters(t *testing.T) {
	const two = "server.1=a:2888:3888:participant\nserver.2=b:2888:3888:participant\n"
	for config, want := range map[string]doctor.Answer{
		"":                doctor.Unsure,
		two + "version=0": doctor.No,
		two + "server.3=c:2888:3888:observer;0.0.0.0:2181": doctor.No,
		two + "server.3=c:2888:3888:participant":           doctor.Yes,
	} {
		e := &exam{Exam: &doctor.Exam{Report: new(doctor.Report)}}
		e.zooKeeperGuarantees(countVoters(config))
		if got := e.Report.Promises.Quorum.Answer; got != want {
			t.Errorf("%q: got %s, want %s", config, got, want)
		}
	}
}
