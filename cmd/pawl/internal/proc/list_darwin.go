package proc

import "golang.org/x/sys/unix"

// Values of p_stat, from sys/proc.h.
const (
	stateStopped = 4
	stateZombie  = 5
)

// listProcesses returns the live processes of the system.
func listProcesses() ([]Process, error) {
	infos, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	if err != nil {
		return nil, err
	}
	var all []Process
	for i := range infos {
		p, e := &infos[i].Proc, &infos[i].Eproc
		if p.P_stat == stateZombie {
			continue
		}
		all = append(all, Process{
			PID: int(p.P_pid), Name: unix.ByteSliceToString(p.P_comm[:]),
			started: uint64(p.P_starttime.Nano()), parent: int(e.Ppid), group: int(e.Pgid),
			stopped: p.P_stat == stateStopped, ignores: uint64(p.P_sigignore),
		})
	}
	return all, nil
}

// isZombie reports whether pid has exited, and its parent has not reaped it.
func isZombie(pid int) bool {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	return err == nil && info.Proc.P_stat == stateZombie
}
