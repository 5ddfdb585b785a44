package handle

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// shownTail is how many digits of a claim ID's tail (the number after its last dot) [Veil] may show
// publicly.
const shownTail = 22

// Veil returns a name for the claim with the given ID that is safe to show publicly. Nobody can build a
// handle from that name, either for this claim or for another claim of the same client. The name has
// the form of an ID. It keeps the ID's label and the first eight digits of its client part (see
// [driver.ID]), because people recognize a claim by those. A hash replaces the rest of the client part.
//
// If id is not a pawl ID, it is the whole value that another program has stored, and Veil shows only
// its hash. That value may be the secret with which the program releases its lock. It may even be
// unrelated to locks, such as somebody's session data.
func Veil(id string) string {
	p, ok := driver.ParseID(id)
	if !ok {
		return fmt.Sprintf("foreign-%x", sha256.Sum256([]byte(id)))[:24]
	}
	tail := p.Tail[:min(len(p.Tail), shownTail)]
	sum := sha256.Sum256([]byte(p.Client + "." + tail))
	return p.Label + "/" + p.Client[:8] + hex.EncodeToString(sum[:12]) + "." + tail
}
