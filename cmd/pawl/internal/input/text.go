package input

import (
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pawlock/pawl/internal/textfile"
)

// ReadText returns the [Text] of a file of at most limit bytes.
func ReadText(name string, limit int64) (string, error) {
	saved, err := textfile.Read(name, limit)
	return Text(saved), err
}

// Text returns saved without its byte order mark, and with LF line endings. It decodes UTF-16, which
// PowerShell writes.
func Text(saved string) string {
	text, _, _ := transform.String(unicode.BOMOverride(transform.Nop), saved) // it replaces what is invalid
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
}
