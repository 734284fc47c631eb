package process

import (
	"os"
	"os/exec"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

const stopSignal = syscall.SIGKILL // Windows has no other signal that stops a process

// Group holds programs, and all their descendants. They are killed when this program ends.
//
// It is a job object that this program belongs to. Children inherit it, and the operating system closes it no matter how this
// program exits.
type Group struct{}

// NewGroup returns an empty group.
func NewGroup() (*Group, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, err
	}

	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	_, err = windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err != nil {
		return nil, err
	}

	return &Group{}, windows.AssignProcessToJobObject(job, windows.CurrentProcess())
}

func (*Group) add(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// Close does nothing, because closing the job would kill this program too. The members die when this program ends.
func (*Group) Close() {}

// Lock locks a file until it is closed, or this program ends. It fails if another program has the lock.
func Lock(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, new(windows.Overlapped))
}
