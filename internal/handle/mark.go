package handle

import (
	"strings"

	"github.com/pawlock/pawl/driver"
)

// These marks are two-digit codes that tell any client what kind of claim an ID belongs to. The tail of
// an ID (the number after the last dot) may begin with a mark. A tail without a mark never begins
// with 0. All marks but IdentityMark are for claims that were acquired over HTTP.
const (
	TerraformMark = "01" // followed by a digest of the user and the key, and a digest of the request's timestamp
	FleetMark     = "02" // followed by a digest of the user
	OnceMark      = "03"
	ShareMark     = "04"
	IdentityMark  = "05" // from [driver.Identity]: followed by a sequence number and randomDigits digits
)

const (
	randomDigits    = 18
	longestSequence = 12 // the most digits in a tail that is only a number, and no digest
)

// Marked reports whether the tail of id begins with mark.
func Marked(id, mark string) bool {
	parsed, _ := driver.ParseID(id)
	return strings.HasPrefix(parsed.Tail, mark)
}

// SingleUse reports whether id is of a kind that nobody sends again after its release. The other kind
// ends with a digest: package serve derives it from the id of an HTTP caller, who may retry at any time.
func SingleUse(id string) bool {
	parsed, _ := driver.ParseID(id)
	return strings.HasPrefix(parsed.Tail, IdentityMark) || len(parsed.Tail) <= longestSequence
}

// ShortTail returns the tail of id for display. If id is from a [driver.Identity], that is its
// sequence number and any suffix, without the mark and the random digits.
func ShortTail(id driver.ID) string {
	digits, _, _ := strings.Cut(id.Tail, "~")
	end := len(digits) - randomDigits
	if !strings.HasPrefix(digits, IdentityMark) || end <= len(IdentityMark) {
		return id.Tail
	}
	return digits[len(IdentityMark):end] + id.Tail[len(digits):]
}
