package supervise

import (
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
)

// Whoever sends a stop signal has a time limit of its own, as systemd and Kubernetes do, and sends SIGKILL
// after it. A patient job leaves that decision to the sender, and keeps the lock meanwhile.
//
// The sender may be gone, though: it was content when a wrapper script or the job's shell died of the
// signal. What remains then gets [proc.LeftoverLimit], so that it can't keep the lock for ever.

// patientPoll is how often a patient job checks whether its processes are still to be spared.
const patientPoll = time.Second

// sparesCommand reports whether a command may keep running although StopTimeout has passed since its SIGTERM.
func (j *Job) sparesCommand() bool {
	if !j.Patient {
		return false
	}
	return j.sinceTerm() < proc.LeftoverLimit || !j.Orphaned()
}

// sinceTerm returns the time since pawl received its first SIGTERM.
func (j *Job) sinceTerm() time.Duration { return time.Since(j.stopBy) + j.StopTimeout }

// A reprieve postpones SIGKILL for as long as a leftover process can still work, as on its clean-up.
// The zero value postpones nothing.
type reprieve struct {
	until time.Time
	told  bool
}

// newReprieve returns the reprieve for the processes that remain after a stop signal.
func (j *Job) newReprieve() reprieve {
	if !j.Patient {
		return reprieve{}
	}
	limit := proc.LeftoverLimit
	if j.MaxRuntime > 0 {
		limit = min(limit, j.MaxRuntime-time.Since(j.began))
	}
	return reprieve{until: time.Now().Add(limit)}
}

// postpone returns the time for a SIGKILL that is planned for killAt. It is later if that time has
// come, and r applies.
func (j *Job) postpone(r *reprieve, killAt time.Time) time.Time {
	left := time.Until(r.until)
	if time.Now().Before(killAt) || left <= 0 {
		return killAt
	}
	working := j.tree.Working()
	if len(working) == 0 {
		return killAt
	}

	if !r.told {
		r.told = true
		j.Note("%s; KILL in %s (see --stop-timeout)", stillRunning(working), plain.Duration(left))
	}
	return time.Now().Add(min(left, patientPoll))
}
