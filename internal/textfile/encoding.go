package textfile

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// EncodingError names the first line of a result of [Decode] that is in the wrong encoding, or
// returns nil. It guesses, so use it only to explain why a text was rejected. It never quotes
// the line, which may contain a password.
func EncodingError(text string) error {
	if strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff") { // Decode found an odd length
		return errors.New("it starts as UTF-16, but its end is cut off or in another encoding: retype the end, and save the file as UTF-8")
	}
	for i, line := range strings.Split(text, "\n") {
		switch {
		case strings.Contains(line, "\x00"):
			return UTF16Error(i + 1)
		case !utf8.ValidString(line):
			return fmt.Errorf("line %d is not UTF-8, and may be Windows-1252: save the file as UTF-8", i+1)
		case asciiReadAsUTF16(line):
			return fmt.Errorf("line %d looks like UTF-8 appended to a UTF-16 file: retype it, and save the file as UTF-8", i+1)
		}
	}
	return nil
}

// UTF16Error returns the error for a line with NUL bytes.
func UTF16Error(line int) error {
	return fmt.Errorf("line %d has NUL bytes, and looks like UTF-16, which >> appends in PowerShell 5: retype it, and save the file as UTF-8", line)
}

// asciiReadAsUTF16 reports whether each character of line consists of two bytes of ASCII text.
func asciiReadAsUTF16(line string) bool {
	const shortest = 4 // fewer characters may match by chance
	isText := func(b rune) bool { return '\t' <= b && b <= '~' }
	return utf8.RuneCountInString(line) >= shortest &&
		!strings.ContainsFunc(line, func(r rune) bool { return !isText(r>>8) || !isText(r&0xff) })
}
