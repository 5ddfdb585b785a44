package plain

import (
	"fmt"
	"strings"
)

// Sprintf is [fmt.Sprintf] for a message. It leaves out the middle of very long lines in its
// arguments, because an argument may repeat all that the user has typed.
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
	const longest, kept = 2000, 250 // bytes of a line, and of each end of a longer one
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if len(line) > longest {
			lines[i] = strings.ToValidUTF8(fmt.Sprintf("%s[… %d bytes …]%s", line[:kept], len(line)-2*kept, line[len(line)-kept:]), "")
		}
	}
	return strings.Join(lines, "\n")
}
