//go:build unix && !linux && !darwin

package proc

import "errors"

func listProcesses() ([]Process, error) { return nil, errors.ErrUnsupported }

func isZombie(int) bool { return false }
