// Package labeltext parses the CLI's labels, for the CLI and the server.
// cmd/pawl/internal/who writes them, and describes the format.
package labeltext

import (
	"strconv"
	"strings"
)

// A Label is user@host:pid, followed by fields.
type Label struct {
	User, Host string
	PID        int
	Fields     []Field
}

// A Field is name=value, with the value unquoted.
type Field struct{ Name, Value string }

// Parse reads a label, and reports whether all of it is well-formed. If a field is not, as in a
// truncated label, the result has the fields before that one.
func Parse(s string) (Label, bool) {
	var l Label
	process, rest, _ := strings.Cut(s, " ")
	if name, host, ok := strings.Cut(process, "@"); ok {
		l.User, process = name, host
	}
	colon := strings.LastIndexByte(process, ':')
	if colon <= 0 {
		return Label{}, false
	}
	pid, err := strconv.ParseUint(process[colon+1:], 10, 31)
	if err != nil {
		return Label{}, false
	}
	l.Host, l.PID = process[:colon], int(pid)
	for rest != "" {
		name, value, ok := strings.Cut(rest, "=")
		if !ok {
			return l, false
		}
		if value, rest, ok = cutValue(value); !ok {
			return l, false
		}
		l.Fields = append(l.Fields, Field{name, value})
	}
	return l, true
}

func cutValue(s string) (value, rest string, ok bool) {
	if !strings.HasPrefix(s, `"`) {
		value, rest, _ = strings.Cut(s, " ")
		return value, rest, value != ""
	}
	quoted, err := strconv.QuotedPrefix(s)
	if err != nil {
		return "", "", false
	}
	value, err = strconv.Unquote(quoted)
	if err != nil {
		return "", "", false
	}
	rest = s[len(quoted):]
	if rest == "" {
		return value, "", true
	}
	rest, ok = strings.CutPrefix(rest, " ")
	return value, rest, ok && rest != ""
}
