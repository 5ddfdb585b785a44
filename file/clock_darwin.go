package file

import (
	"encoding/binary"
	"fmt"
	"syscall"
	"time"
)

// newClock identifies the boot by kern.bootsessionuuid. kern.boottime can't serve as an ID, because
// setting the wall clock shifts kern.boottime too. Both shift by the same amount, so sinceBoot uses their
// difference as an uptime that setting the clock does not affect.
func newClock() (clock, error) {
	boot, err := syscall.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return clock{}, fmt.Errorf("kern.bootsessionuuid: %w", err)
	}
	if len(boot) < 16 || len(boot) > 64 {
		return clock{}, fmt.Errorf("kern.bootsessionuuid has an unexpected value: %q", boot)
	}
	return clock{boot: boot, wall: time.Now, since: sinceBoot}, nil
}

func sinceBoot() (time.Duration, error) {
	for {
		before, err := bootTime()
		if err != nil {
			return 0, err
		}
		now := time.Now().Round(0) // Round(0) strips the monotonic reading
		after, err := bootTime()
		if err != nil {
			return 0, err
		}
		if before.Equal(after) { // otherwise the wall clock was set between the two readings, so try again
			return now.Sub(before), nil
		}
	}
}

func bootTime() (time.Time, error) {
	raw, err := syscall.Sysctl("kern.boottime") // a struct timeval; Sysctl strips a trailing zero byte, so it is padded below
	if err != nil {
		return time.Time{}, fmt.Errorf("kern.boottime: %w", err)
	}
	b := append([]byte(raw), 0, 0, 0, 0, 0, 0, 0, 0)
	if len(raw) < 11 {
		return time.Time{}, fmt.Errorf("kern.boottime has only %d bytes", len(raw))
	}
	sec, usec := binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint32(b[8:])
	return time.Unix(int64(sec), int64(usec)*1000), nil
}
