package file

import (
	"syscall"
	"time"
)

// newClock uses GetTickCount64, which includes time spent suspended, and can't be set. The clock has
// no boot ID. The boot time that Windows reports can't serve as one, because that time moves whenever
// the wall clock is set.
func newClock() (clock, error) {
	tick := syscall.NewLazyDLL("kernel32.dll").NewProc("GetTickCount64")
	if err := tick.Find(); err != nil {
		return clock{}, err
	}
	return clock{boot: unknownBoot, wall: time.Now, since: func() (time.Duration, error) {
		low, high, _ := tick.Call() // on a 32-bit platform, high has the upper half of the result
		ms := uint64(low)
		if ^uintptr(0)>>32 == 0 {
			ms |= uint64(high) << 32
		}
		return time.Duration(ms) * time.Millisecond, nil
	}}, nil
}
