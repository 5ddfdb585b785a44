package faulttest

import "fmt"

// A fault is something that happens to one request or event.
type fault int

const (
	requestLost    fault = iota // the store never gets it, and the client gets an error
	answerLost                  // the store executes it, and the client gets an error
	refused                     // the store responds that it did nothing, as when it is busy
	twice                       // the store executes it twice, and the client gets the second response
	copyRefused                 // the store executes it and refuses a duplicate, and the client gets the refusal
	lateCopy                    // the client gets the response, and the store gets a duplicate after the client's next release
	afterNext                   // the client gets an error, and the store gets it after the client's next request
	afterRelease                // like afterNext, but after the client's next release
	atTheEnd                    // like afterNext, but when the scenario is over and another client holds the key
	replica                     // a lagging replica responds to this request and the next few
	silence                     // the store executes it but never responds, and the open streams deliver no more events
	afterGrant                  // the client gets an error, and the store gets it after a later call was granted
	copyAfterGrant              // the client gets the response, and the store gets a duplicate after a later call was granted
	slow                        // the request stalls, while the caller gives up on it and gets its grant from a later call
	slowRefused                 // like slow, and then the store refuses it
	slowAnswer                  // the store executes it, but the response stalls until a later grant, or until the backend is closed
	eventDropped                // a watch or subscription drops the event
	eventRepeated               // a watch or subscription delivers the event twice
	faultCount

	noFault fault = -1
)

// replicaAnswers is the number of consecutive requests that the replica fault affects.
const replicaAnswers = 4

func (f fault) String() string {
	return [...]string{
		"lost", "answer-lost", "refused", "twice", "copy-refused", "late-copy", "after-next", "after-release", "at-the-end",
		"replica", "silence", "after-grant", "copy-after-grant", "slow", "slow-refused", "slow-answer", "dropped", "repeated",
	}[f]
}

// A kind describes a request or an event, and determines which faults can happen to it.
type kind struct{ event, readOnly, hasReplica, hasRefusal, refusesCopy, inProcess bool }

func (k kind) faults(s setting) []fault {
	if k.event {
		return []fault{eventDropped, eventRepeated}
	}
	faults := []fault{requestLost, silence}
	if !k.readOnly {
		faults = append(faults, answerLost, afterNext, afterRelease, atTheEnd)
	}
	if !k.readOnly && !k.inProcess {
		faults = append(faults, twice, lateCopy)
	}
	if k.hasRefusal {
		faults = append(faults, refused)
	}
	if k.refusesCopy && !k.readOnly {
		faults = append(faults, copyRefused)
	}
	if k.hasReplica {
		faults = append(faults, replica)
	}
	if s.travels() {
		faults = append(faults, slowAnswer)
	}
	if s.travels() && !k.readOnly {
		faults = append(faults, afterGrant, slow)
	}
	if s.travels() && !k.readOnly && !k.inProcess {
		faults = append(faults, copyAfterGrant)
	}
	if s.travels() && k.hasRefusal {
		faults = append(faults, slowRefused)
	}
	return faults
}

// hasTwin reports whether the settings "travel" and "sticky" have another fault that is very similar
// to f. The comment on each case names that fault.
func (k kind) hasTwin(f fault) bool {
	switch f {
	case silence: // slowAnswer
	case refused: // slowRefused
	case afterNext: // afterGrant
	case lateCopy: // copyAfterGrant
	case atTheEnd: // afterRelease
	case twice: // answerLost, after which the caller sends the duplicate
	case requestLost: // afterRelease for a write, and slowRefused for a read
		return !k.readOnly || k.hasRefusal
	default:
		return false
	}
	return true
}

// A point identifies one request or event of a play. Requests are numbered separately for each step
// and name, so a point stays the same if concurrent requests with different names are reordered.
type point struct {
	step, name string
	kind       kind
	number     int // from 1
}

func (p point) String() string { return fmt.Sprintf("%s:%s#%d", p.step, p.name, p.number) }

// A strike is a fault at a point.
type strike struct {
	at    point
	fault fault
}

func (s strike) String() string { return fmt.Sprint(s.at, ":", s.fault) }
