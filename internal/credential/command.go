package credential

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Command returns a command that prints credentials, for the fetch with ctx. The first one may
// ask the user at the terminal. Later the terminal belongs to the job, so the command gets no way
// to prompt. It never reads a pipe or a file that is meant for the job.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.Stderr, cmd.WaitDelay = os.Environ(), os.Stderr, time.Second
	if First(ctx) {
		if info, err := os.Stdin.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			cmd.Stdin = os.Stdin
		}
		return cmd
	}
	cmd.Env = slices.DeleteFunc(cmd.Env, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains([]string{"GPG_TTY", "SSH_TTY", "DISPLAY", "WAYLAND_DISPLAY"}, name)
	})
	if info, err := os.Stderr.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
		cmd.Stderr = relay{}
	}
	detach(cmd)
	return cmd
}

// A relay copies a command's messages to this process's standard error, and drops those that can't
// be written. The reader of a pipe may be gone, as it is once a private server of the Python or Node
// package has started. A command that wrote to that pipe itself would die of SIGPIPE.
type relay struct{}

// Write implements io.Writer.
func (relay) Write(b []byte) (int, error) {
	_, _ = syscall.Write(syscall.Stderr, b) // os.Stderr.Write would end this process if the pipe is broken
	return len(b), nil
}
