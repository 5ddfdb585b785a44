// Package input cleans up values that users have pasted, and files that they have saved.
package input

import (
	"os"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Trim removes leading and trailing white space and invisible formatting characters from s.
func Trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// Unquote trims s, and removes a pair of quotes around it. Such quotes can come from an env file, because
// Docker keeps them as part of the value.
func Unquote(s string) string {
	s = Trim(s)
	if last := len(s) - 1; last > 1 && strings.ContainsAny(s[:1], `"'`) && strings.IndexByte(s[1:], s[0]) == last-1 {
		return Trim(s[1:last])
	}
	return s
}

// Path trims and unquotes a path. If a file exists under the name exactly as given, Path returns the name
// unchanged, because that file may already hold state.
func Path(name string) string {
	if _, err := os.Lstat(name); err == nil || Trim(name) == "" {
		return name
	}
	return Unquote(name)
}

// Lookalike detects a name that looks like a different one, for example because of an invisible
// character. It returns the name that a reader would see, and why the two differ. If they don't, why
// is empty.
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
