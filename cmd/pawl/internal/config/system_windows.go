package config

// systemFiles returns no files. Any user may create \etc or a folder in ProgramData, and could
// then choose the password_command that other users run.
func systemFiles() []configFile { return nil }
