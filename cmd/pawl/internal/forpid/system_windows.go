package forpid

import (
	"errors"
	"os"
	"os/exec"
)

// pawl acquire rejects --for-pid on Windows, before it calls any of these.

func startDetached(*exec.Cmd) error { return errors.ErrUnsupported }

func moveStream(f *os.File) *os.File { return f }
