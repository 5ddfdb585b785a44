package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/config"
)

// withOrigins returns the text of f, and where the settings behind it were set. A message names
// a setting by its flag, which the user may never have typed.
func (p *program) withOrigins(f *failure) string {
	exit := fmt.Sprintf(" exit %d", f.code)
	text, ok := strings.CutSuffix(f.text, exit)
	if !ok || f.skipped {
		return f.text
	}
	for _, s := range config.Settings() {
		v, set := p.values[s]
		if !set || p.wasTyped(s) || !p.concerns(f, s) {
			continue
		}
		if origin := v.origin(s); !strings.HasPrefix(f.text, origin) {
			text += fmt.Sprintf(" --%s comes from %s.", s, origin)
		}
	}
	if f.code == exitDenied && p.password.Origin() != "" {
		text += " The password comes from " + p.password.Origin() + "."
	}
	return text + exit
}

// concerns reports whether the value of s may have caused f.
func (p *program) concerns(f *failure, s config.Setting) bool {
	misconfigured := f.code == exitUsage || f.code == exitConfig
	switch s {
	case "url":
		// The Python and Node packages pass their argument in PAWL_URL, so that name would mislead.
		unusable := f.code == exitConfig || f.code == exitDenied || f.code == exitUnreachable
		if !unusable || p.values[s].from == s.Variable() {
			return false
		}
		return strings.Contains(f.text, cmp.Or(storeName(p.values[s].text), "--url"))
	case "password-file":
		if f.code == exitDenied && p.password.File != "" {
			return true
		}
	case "password-command":
		if f.code == exitDenied && p.password.Printed() != nil {
			return true
		}
	case "color", "log-format":
		return strings.HasPrefix(f.text, strings.ReplaceAll(string(s), "-", " ")+" ")
	}
	return misconfigured && strings.Contains(f.text, "--"+string(s))
}
