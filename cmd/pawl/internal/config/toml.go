package config

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/BurntSushi/toml"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
)

// Limits for a configuration file. The TOML decoder's memory use grows with the square of the nesting
// depth, and with the length of a table's name times its number of entries.
const (
	maxSize    = 1 << 20
	maxNesting = 8
	maxName    = 256
	maxEntries = 20000
)

// readTOML reads and decodes a TOML file. Its errors give the line number, but never the line's text,
// which may contain a password.
func readTOML(name string) (map[string]any, error) {
	text, err := input.ReadText(name, maxSize)
	if err != nil {
		return nil, err
	}
	return decodeTOML(text)
}

func decodeTOML(text string) (map[string]any, error) {
	if err := checkLimits(text); err != nil {
		return nil, err
	}
	doc := map[string]any{}
	if _, err := toml.Decode(text, &doc); err != nil {
		var syntax toml.ParseError
		if errors.As(err, &syntax) {
			return nil, fmt.Errorf("line %d is not TOML%s", syntax.Position.Line, pasted(text, syntax.Position.Line))
		}
		return nil, errors.New("it is not TOML")
	}
	return doc, nil
}

// checkLimits rejects a text that would be too expensive to decode. It does not check the syntax,
// which is left to the decoder.
func checkLimits(text string) error {
	var depth, dots, entries, name int // name is the offset at which the current key or table name begins
	inValue := false
	for i := 0; i < len(text); i++ {
		c := text[i]
		endsHeader := c == ']' && !inValue
		endsName := c == '=' || endsHeader
		long := endsName && i-name > maxName
		switch c {
		case '#':
			comment, _, _ := strings.Cut(text[i:], "\n")
			i += len(comment) - 1
		case '"', '\'':
			i = endOfString(text, i)
		case '.':
			dots, entries = dots+1, entries+1
		case '[', '{':
			depth, entries, name = depth+1, entries+1, i+1
		case ']', '}':
			depth = max(0, depth-1)
		case '=':
			dots, entries, inValue = 0, entries+1, true
		case ',', '\n':
			dots, name, inValue = 0, i+1, inValue && depth > 0
		}
		var what string
		switch {
		case depth > maxNesting || dots >= maxNesting:
			what = fmt.Sprintf("is nested deeper than the limit of %d levels, or has an unquoted string", maxNesting)
		case long:
			what = fmt.Sprintf("has a name longer than the limit of %d bytes", maxName)
		case entries > maxEntries:
			what = fmt.Sprintf("exceeds the limit of %d settings and tables", maxEntries)
		default:
			continue
		}
		return fmt.Errorf("line %d %s", 1+strings.Count(text[:i], "\n"), what)
	}
	return nil
}

// endOfString returns the index of the closing quote of the string that begins at i.
func endOfString(text string, i int) int {
	quote := text[i : i+1]
	if three := strings.Repeat(quote, 3); strings.HasPrefix(text[i:], three) {
		quote = three
	}
	for i += len(quote); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote[0] == '"':
			i++
		case strings.HasPrefix(text[i:], quote) && (len(quote) == 1 || !strings.HasPrefix(text[i+1:], quote)):
			return i + len(quote) - 1
		}
	}
	return len(text) - 1
}

// pasted returns advice for a syntax error in the line of text with the given number, or "" if it has no
// advice. It looks first for what pasting from a web page or an editor leaves behind, such as curly
// quotes.
func pasted(text string, number int) string {
	for line := range strings.Lines(text) {
		switch number--; {
		case number != 0:
		case !utf8.ValidString(line), strings.Contains(line, "\x00"):
			return ": retype it, and save the file as UTF-8"
		case strings.HasPrefix(line, "```"):
			return ": remove the Markdown code fence (```)"
		case strings.Contains(line, "\u00a0"):
			return ": replace its no-break space with a normal space"
		case strings.ContainsAny(line, "“”‘’"):
			return ": replace its curly quotes with straight ones"
		default:
			return syntaxAdvice(line)
		}
	}
	return ""
}
