package handle

import (
	"strings"

	"github.com/pawlock/pawl/driver"
)

// The tail of an ID is the number after its last dot. For a claim over HTTP, a mark at its
// start tells every reader what kind of claim it is. No other tail begins with 0.
const (
	TerraformMark = "01" // then the digests of the user and of the request
	FleetMark     = "02" // then the digest of the user
	OnceMark      = "03"
	ShareMark     = "04"
)

// Marked reports whether the tail of id begins with mark.
func Marked(id, mark string) bool {
	parsed, _ := driver.ParseID(id)
	return strings.HasPrefix(parsed.Tail, mark)
}
