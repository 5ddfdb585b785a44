package main

import (
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/percent"
)

// suggest returns a pawl command line for the lock key that uses the same store as the current
// command.
func (p *program) suggest(command, key string, flags ...string) string {
	return plain.LockCommand(command, key, append(flags, p.storeFlags()...)...)
}

// storeFlags returns the flags on the command line that select the store. Without them, a suggested
// command would use a different store. The result contains no password, and omits --password-command,
// which may contain one.
func (p *program) storeFlags() (flags []string) {
	// p.values is nil until the settings are applied. Until then, every value is from the command line.
	if p.values == nil || p.wasTyped("url") {
		for _, raw := range p.urls {
			flags = append(flags, "--url", p.withoutPassword(raw))
		}
	}
	passwordFile := ""
	if p.values == nil || p.wasTyped("password-file") {
		passwordFile = p.password.File
	}
	for _, flag := range [][2]string{{"--config", p.configFile}, {"--profile", p.profile}, {"--password-file", passwordFile}} {
		if flag[1] != "" {
			flags = append(flags, flag[:]...)
		}
	}
	return flags
}

// withoutPassword returns the URL raw with its user, if it has one, and without secrets.
func (p *program) withoutPassword(raw string) string {
	u, err := open.Parse(raw)
	if err != nil {
		return "URL"
	}
	for _, s := range u.Servers() {
		if p.password.MustHideUser(*s) {
			if p.values == nil {
				return "URL" // the configuration may still supply a password
			}
			continue // without a password, the Redis client ignores the user
		}
		isToken := (s.Scheme == "nats" || s.Scheme == "tls") && !s.HasPassword
		if s.User != "" && !isToken {
			return strings.Replace(u.String(), "://", "://"+percent.Encode(s.User, "%:/?#@")+"@", 1)
		}
	}
	return u.String()
}
