package password

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/relogin"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/driver"
	credentials "github.com/pawlock/pawl/internal/credential"
)

// ask runs --password-command for the first time. A user at a terminal can answer it.
func (s *Source) ask() error {
	if s.printed != nil {
		return nil
	}
	limit := s.Timeout
	if console.IsTerminal(os.Stdin) || proc.Terminal() { // programs such as gpg prompt on /dev/tty, even if standard input is redirected
		limit = math.MaxInt64
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	shell := proc.Shell(s.Command)
	cmd := exec.CommandContext(ctx, shell[0], shell[1:]...)
	if console.IsTerminal(os.Stdin) {
		// Let the password command prompt on the terminal. It does not get piped input, which is meant for
		// the command of pawl run.
		cmd.Stdin = os.Stdin
	}
	cmd.Stderr = s.Stderr
	password, err := printedPassword(cmd)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("--password-command did not finish within %s, which is the limit without a terminal: make it faster, or use --password-file", plain.Duration(limit))
	} else if err != nil {
		return fmt.Errorf("--password-command: %w", err)
	}
	s.printed = relogin.New(password, s.askAgain)
	return nil
}

// askAgain runs --password-command after a refused login. The terminal belongs to the job
// by now, so the command gets no way to prompt.
func (s *Source) askAgain(ctx context.Context) (string, error) {
	limited, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	shell := proc.Shell(s.Command)
	cmd := credentials.Command(limited, shell[0], shell[1:]...)
	cmd.Stderr = nil
	password, err := printedPassword(cmd)
	switch {
	case err != nil && limited.Err() != nil:
		err = errors.New("it did not finish within " + plain.Duration(s.Timeout))
	case err == nil && password == "":
		err = errors.New("it printed no password")
	}
	if err != nil && ctx.Err() == nil {
		go s.Note("the store denied a request, and --password-command did not return a new password: %v; make sure that it works without a terminal", err) // nobody may read it
	}
	return password, err
}

func printedPassword(cmd *exec.Cmd) (string, error) {
	proc.PrepareShell(cmd)
	out := &passwordOutput{cmd: cmd}
	cmd.Stdout, cmd.WaitDelay = out, time.Second
	err := cmd.Run()
	agentKeepsPipe := errors.Is(err, exec.ErrWaitDelay) && len(out.text) > 0
	switch {
	case len(out.text) > maxPasswordOutput:
		return "", errTooMuchOutput
	case err != nil && !agentKeepsPipe:
		return "", err
	}
	return firstLine(bytes.NewReader(out.text))
}

const maxPasswordOutput = 4 << 20

var errTooMuchOutput = errors.New("it printed more than the limit of 4 MiB: make it print only the password")

// A passwordOutput collects the output of --password-command, and kills a command that prints too much.
type passwordOutput struct {
	cmd  *exec.Cmd
	text []byte
}

// Write implements io.Writer.
func (o *passwordOutput) Write(b []byte) (int, error) {
	if o.text = append(o.text, b...); len(o.text) > maxPasswordOutput {
		_ = o.cmd.Process.Kill() // or it has exited
		return 0, errTooMuchOutput
	}
	return len(b), nil
}

// Printed returns the latest output of Command, or nil if it has not run.
func (s *Source) Printed() *string {
	if s.printed == nil {
		return nil
	}
	return new(s.printed.Value())
}

// WithRelogin lets b run Command again after a refused login, if that has supplied the password.
func (s *Source) WithRelogin(b driver.Backend) driver.Backend {
	if s.printed == nil {
		return b
	}
	return relogin.Backend(b, s.printed, storeerror.Denied)
}

// Close stops a Command that is running again.
func (s *Source) Close() {
	if s.printed != nil {
		s.printed.Close()
	}
}
