package handle

import (
	"strings"

	"github.com/pawlock/pawl/driver"
)

// These marks are two-digit codes that tell any client what kind of claim an ID belongs to. If a claim
// was acquired over HTTP, the tail of its ID (the number after the last dot) may begin with a mark. A
// tail without a mark never begins with 0.
const (
	TerraformMark = "01" // followed by a digest of the user and the key, and a digest of the request's timestamp
	FleetMark     = "02" // followed by a digest of the user
	OnceMark      = "03"
	ShareMark     = "04"
)

// Marked reports whether the tail of id begins with mark.
func Marked(id, mark string) bool {
	parsed, _ := driver.ParseID(id)
	return strings.HasPrefix(parsed.Tail, mark)
}
