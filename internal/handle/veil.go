package handle

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// shownTail is how many digits of the tail of an ID anybody may see.
const shownTail = 22

// Veil returns a name for the claim id from which nobody can make a handle, neither of this
// claim nor of another one of the same client. It has the form of an ID, with the same label
// and the same first eight digits, by which people know a claim.
//
// A text that is no ID is the whole value that another program has written. In the best case
// that is the secret with which it releases its lock, and in the worst it is no lock but
// somebody's session.
func Veil(id string) string {
	p, ok := driver.ParseID(id)
	if !ok {
		return fmt.Sprintf("foreign-%x", sha256.Sum256([]byte(id)))[:24]
	}
	tail := p.Tail[:min(len(p.Tail), shownTail)]
	sum := sha256.Sum256([]byte(p.Client + "." + tail))
	return p.Label + "/" + p.Client[:8] + hex.EncodeToString(sum[:12]) + "." + tail
}
