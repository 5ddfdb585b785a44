package proc

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// shellWords are the keywords and built-in commands with which a line of sh often starts.
const shellWords = "! . : [[ { alias case cd command eval exec exit export for if set source trap ulimit umask unset until while"

// isShellSyntax reports whether name, which could not be run, makes sense only to a shell: it is
// a whole command line, an assignment, or a built-in command.
func isShellSyntax(name string) bool {
	if info, err := os.Lstat(name); err == nil && !info.IsDir() {
		return false // a script whose interpreter is missing, or a broken link
	}
	if dir, file := filepath.Split(name); dir != "" {
		if _, err := os.Stat(dir); err == nil {
			return hasShellCharacter(file) // a real directory may have spaces in its name
		}
	}
	return hasShellCharacter(name) || slices.Contains(strings.Fields(shellWords), name)
}

func hasShellCharacter(s string) bool { return strings.ContainsAny(s, " \t\n|&;<>()$`*=~") }

// withoutValue hides what follows the first =, because a variable or flag may hold a password.
func withoutValue(line string) string {
	if before, _, found := strings.Cut(line, "="); found {
		return before + "=..."
	}
	return line
}

func shellAdvice() string {
	const advice = "pawl starts it without a shell, so for pipes, variables or a quoted command line use "
	if runtime.GOOS == "windows" {
		return advice + `-c "LINE" with pawl run or pawl once, in cmd.exe syntax`
	}
	return advice + "-c 'LINE' with pawl run or pawl once, or -- sh -c 'LINE'"
}
