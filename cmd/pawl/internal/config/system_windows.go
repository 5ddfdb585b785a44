package config

import (
	"regexp"
	"strings"
	"unicode"
)

// systemFiles returns no files. Any user may create \etc or a folder in ProgramData, and could
// then choose the password_command that other users run.
func systemFiles() []configFile { return nil }

const useSingleQuotes = `: a backslash in double quotes starts an escape, so put a value with backslashes in single quotes, as in 'C:\dir'`

// syntaxAdvice returns advice for a line that is not TOML, such as url = "file://C:\locks".
func syntaxAdvice(line string) string {
	if regexp.MustCompile(`^[^'#]*".*\\`).MatchString(line) {
		return useSingleQuotes
	}
	return ""
}

// warnOfEscapes warns of a value such as "C:\temp", which is valid TOML and has a tab. It does
// not show the value, which may contain a password.
func (c *Config) warnOfEscapes(s Setting) {
	v := c.Values[s]
	for _, text := range v.Text {
		if strings.ContainsFunc(strings.TrimSpace(text), unicode.IsControl) {
			c.Warnings = append(c.Warnings, s.Key()+" in "+v.From+" has a control character"+useSingleQuotes)
			return
		}
	}
}
