// Package input reads values as people paste them.
package input

import (
	"os"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Trim returns s without the blanks, ends of lines and invisible marks around it.
func Trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// Unquote trims s, and drops a pair of quotes around it. Docker leaves those in the values of a
// file of variables.
func Unquote(s string) string {
	s = Trim(s)
	if last := len(s) - 1; last > 1 && strings.ContainsAny(s[:1], `"'`) && strings.IndexByte(s[1:], s[0]) == last-1 {
		return Trim(s[1:last])
	}
	return s
}

// Path trims and unquotes a path, unless a file has that very name: it may have state in it.
func Path(name string) string {
	if _, err := os.Lstat(name); err == nil || Trim(name) == "" {
		return name
	}
	return Unquote(name)
}

// Lookalike returns the name that a reader takes name for, and how they differ. If name
// is what it seems, why is empty.
func Lookalike(name string) (clean, why string) {
	trimmed := Trim(name)
	visible := strings.NewReplacer("\r", "", "\ufeff", "", "\u200b", "", "\u00ad", "", "\u00a0", " ").Replace(trimmed)
	clean = norm.NFC.String(visible)
	switch {
	case trimmed != name:
		why = "starts or ends with a space or an invisible character"
	case visible != name:
		why = "has an invisible character"
	case clean != name:
		why = "is not in Unicode form NFC"
	}
	return clean, why
}
