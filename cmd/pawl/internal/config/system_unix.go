//go:build unix

package config

// systemFiles returns the files with the settings for all users.
func systemFiles() []configFile { return []configFile{{"/etc/pawl/config.toml", false}} }

// syntaxAdvice and warnOfEscapes help with Windows paths in double quotes.
func syntaxAdvice(line string) string { return "" }

func (c *Config) warnOfEscapes(Setting) {}
