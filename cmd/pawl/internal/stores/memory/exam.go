package memory

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// memory fills in the report for the in-memory store, whose locks no other process can see.
func (e *exam) memory() {
	e.Report.Kind = "the memory of this process"
	e.Found(memoryReach, doctor.Warn, "", "omit --url to use a local directory", "no other process sees these locks")
	const alone = "there is only one process"
	e.Conclude([4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("locks expire by a monotonic clock"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: doctor.Impossible("the locks are lost when the process exits"), Fencing: doctor.Holds("tokens start from the current time"), Liveness: doctor.Holds("")},
		{Fault: doctor.Failover, Exclusion: doctor.Impossible(alone), Fencing: doctor.Impossible(alone), Liveness: doctor.Impossible(alone)},
		{Fault: doctor.Partition, Exclusion: doctor.Impossible(alone), Fencing: doctor.Impossible(alone), Liveness: doctor.Impossible(alone)},
	}, doctor.Breaks("the locks are lost when the process exits"), doctor.Holds(doctor.FairOrder), doctor.Breaks("one process decides"))
	e.Report.Promises.Exclusive = doctor.Breaks("only this process sees its locks")
}
