//go:build unix

package config

// systemFiles returns the files with the settings for all users.
func systemFiles() []configFile { return []configFile{{"/etc/pawl/config.toml", false}} }
