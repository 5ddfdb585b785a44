package handle

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// shownTail is the number of digits of an ID's tail that may be shown publicly.
const shownTail = 22

// Veil returns a public name for the claim with the given ID. Nobody can build a handle from it, for
// this claim or for any other of the same client. It has the form of an ID, and keeps the label and
// the first eight digits, by which people recognize a claim.
//
// If id is not a pawl ID, it is the whole value that another program has stored, and only its hash is
// shown. That value may be the secret with which the program releases its lock, or even no lock at
// all, but somebody's session data.
func Veil(id string) string {
	p, ok := driver.ParseID(id)
	if !ok {
		return fmt.Sprintf("foreign-%x", sha256.Sum256([]byte(id)))[:24]
	}
	tail := p.Tail[:min(len(p.Tail), shownTail)]
	sum := sha256.Sum256([]byte(p.Client + "." + tail))
	return p.Label + "/" + p.Client[:8] + hex.EncodeToString(sum[:12]) + "." + tail
}
