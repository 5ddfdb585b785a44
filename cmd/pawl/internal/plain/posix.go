package plain

import (
	"fmt"
	"strings"
)

// ShellLiteral returns s as one word for any sh. It keeps control characters as they are, so it is for
// eval, and not for a terminal.
func ShellLiteral(s string) string {
	const bare = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+=,"
	if s != "" && strings.Trim(s, bare) == "" {
		return s
	}
	// A backslash goes outside the quotes too, because in fish it would escape the closing quote.
	return "'" + strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`).Replace(s) + "'"
}

// POSIXShell returns s as one printable word for sh. No part of s can leave its quotes, even in dash,
// which does not know $'...'.
func POSIXShell(s string) string {
	if Text(s) == s {
		return ShellLiteral(s)
	}

	// $(...) drops final newlines, so only those need $'...'. dash makes harmless text of them.
	body := strings.TrimRight(s, "\n")
	newlines := ""
	if n := len(s) - len(body); n > 0 {
		newlines = "$'" + strings.Repeat(`\n`, n) + "'"
	}
	var format strings.Builder
	for i, c := range []byte(body) {
		looksLikeOption := i == 0 && c == '-'
		if c < ' ' || c > '~' || strings.IndexByte(`'"\%!`, c) >= 0 || looksLikeOption {
			fmt.Fprintf(&format, `\%03o`, c)
		} else {
			format.WriteByte(c)
		}
	}
	return `"$(printf '` + format.String() + `')"` + newlines
}
