// Package markup writes HTML without templates. Importing html/template makes the linker keep every
// method of every type, which makes the binary a third larger.
package markup

import (
	"fmt"
	"html"
	"strings"
)

// A Page is HTML that is being written. Its zero value is empty.
type Page struct{ strings.Builder }

// Printf appends formatted HTML. It escapes the arguments, so that they can't end an element or a
// quoted attribute. Use only the verbs %s, %d and %v.
func (p *Page) Printf(format string, args ...any) {
	for i, arg := range args {
		switch arg.(type) {
		case int, uint64, float64: // numbers need no escaping
		default:
			args[i] = html.EscapeString(fmt.Sprint(arg))
		}
	}
	fmt.Fprintf(p, format, args...)
}
