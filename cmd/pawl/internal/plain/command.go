package plain

import (
	"slices"
	"strings"
)

// Command returns words as a command line that can be pasted into a shell.
func Command(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Shell(word)
	}
	return strings.Join(quoted, " ")
}

// LockCommand returns the command line that runs a pawl subcommand on the lock key. If the key looks
// like a flag, it comes last, after "--".
func LockCommand(command, key string, flags ...string) string {
	if strings.HasPrefix(key, "-") {
		return Command(slices.Concat([]string{"pawl", command}, flags, []string{"--", key})...)
	}
	return Command(append([]string{"pawl", command, key}, flags...)...)
}
