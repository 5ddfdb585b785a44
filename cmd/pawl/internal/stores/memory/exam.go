package memory

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// memory says what a store is that nobody else sees.
func (e *exam) memory() {
	e.Report.Kind = "the memory of this process"
	e.Found(memoryReach, doctor.Warn, "", "leave --url away, for a directory of this machine", "no other process sees these locks")
	const alone = "there is one process"
	e.Conclude([4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("locks end on a clock that nobody can set"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: doctor.Impossible("its locks end with the process"), Fencing: doctor.Holds("tokens start at the clock"), Liveness: doctor.Holds("")},
		{Fault: doctor.Failover, Exclusion: doctor.Impossible(alone), Fencing: doctor.Impossible(alone), Liveness: doctor.Impossible(alone)},
		{Fault: doctor.Partition, Exclusion: doctor.Impossible(alone), Fencing: doctor.Impossible(alone), Liveness: doctor.Impossible(alone)},
	}, doctor.Breaks("its locks end with the process"), doctor.Holds("in order of arrival"), doctor.Breaks("one process decides"))
	e.Report.Promises.Exclusive = doctor.Breaks("only this process sees its locks")
}
