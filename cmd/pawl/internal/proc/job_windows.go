package proc

import (
	"errors"
	"runtime"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A job is a Windows job object. The children of its processes belong to it too, and can't leave.
// [StoreApp] describes an exception.
type job windows.Handle

// newJob returns a job whose processes Windows kills when this process exits for any reason.
// That works because no child inherits the handle.
func newJob() (job, error) {
	handle, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return 0, err
	}
	j := job(handle)
	if err := j.setLimits(windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE); err != nil {
		j.close()
		return 0, err
	}
	return j, nil
}

func (j job) setLimits(flags uint32) error {
	var info windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	info.BasicLimitInformation.LimitFlags = flags
	var pinner runtime.Pinner // the call takes a uintptr, so info must not move
	pinner.Pin(&info)
	defer pinner.Unpin()
	_, err := windows.SetInformationJobObject(windows.Handle(j), windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)))
	return err
}

func (j job) add(process windows.Handle) error {
	return windows.AssignProcessToJobObject(windows.Handle(j), process)
}

// pids returns the IDs of the job's processes, or of the first 1024.
func (j job) pids() ([]uintptr, error) {
	var list struct { // JOBOBJECT_BASIC_PROCESS_ID_LIST
		_, count uint32
		pids     [1024]uintptr
	}
	var pinner runtime.Pinner // as in setLimits
	pinner.Pin(&list)
	defer pinner.Unpin()
	err := windows.QueryInformationJobObject(windows.Handle(j), windows.JobObjectBasicProcessIdList, uintptr(unsafe.Pointer(&list)), uint32(unsafe.Sizeof(list)), nil)
	if errors.Is(err, windows.ERROR_MORE_DATA) && list.count > 0 {
		err = nil
	}
	return list.pids[:list.count], err
}

// terminate does not wait for the processes to exit.
func (j job) terminate(code uint32) { _ = windows.TerminateJobObject(windows.Handle(j), code) }

func (j job) close() { _ = windows.CloseHandle(windows.Handle(j)) }
