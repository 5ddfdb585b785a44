package handle

import (
	"strings"

	"github.com/pawlock/pawl/driver"
)

// The tail of a claim ID is the number after its last dot. For a claim that was acquired over HTTP,
// the tail may begin with one of these marks, which tells any client what kind of claim it is. No
// other tail begins with 0.
const (
	TerraformMark = "01" // followed by digests of the user and of the request
	FleetMark     = "02" // followed by a digest of the user
	OnceMark      = "03"
	ShareMark     = "04"
)

// Marked reports whether the tail of id begins with mark.
func Marked(id, mark string) bool {
	parsed, _ := driver.ParseID(id)
	return strings.HasPrefix(parsed.Tail, mark)
}
