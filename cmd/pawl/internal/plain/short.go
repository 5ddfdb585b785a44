package plain

import (
	"fmt"
	"strings"
)

// Sprintf is like [fmt.Sprintf], but omits the middle of very long lines in its arguments. Use it for
// messages, in which an argument may echo the user's entire input.
func Sprintf(format string, args ...any) string {
	short := make([]any, len(args))
	for i, arg := range args {
		short[i] = arg
		switch arg.(type) {
		case string, error, fmt.Stringer:
			text := fmt.Sprint(arg)
			if cut := shorten(text); cut != text {
				short[i] = cut
			}
		}
	}
	return fmt.Sprintf(format, short...)
}

func shorten(text string) string {
	// A line of more than "longest" bytes keeps only its first and its last "kept" bytes.
	const longest, kept = 2000, 250
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if len(line) > longest {
			lines[i] = strings.ToValidUTF8(fmt.Sprintf("%s[… %d bytes …]%s", line[:kept], len(line)-2*kept, line[len(line)-kept:]), "")
		}
	}
	return strings.Join(lines, "\n")
}
