package delay

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file delays syncs. A seccomp filter makes the kernel stop each fsync or fdatasync of a child, and notify this
// process. Injector.answer lets the call continue after the delay.

// Syncs delays each fsync and fdatasync of the processes that start starts on its own goroutine, and of their children.
// They inherit a filter from its thread, by which the kernel asks before it runs such a call: see seccomp_unotify(2).
func (d *Injector) Syncs(start func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for good, so no other goroutine gets the filter
		fd, err := filterSyncs()
		if err != nil {
			done <- fmt.Errorf("installing the filter that delays syncs: %w", err)
			return
		}

		d.tasks.Go(func() { d.answer(os.NewFile(fd, "syncs")) })
		done <- start()
	}()

	return <-done
}

// filterSyncs gives this thread the filter, and returns where the kernel asks.
func filterSyncs() (fd uintptr, err error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}

	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV // a signal does not restart the delay
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}

	return fd, unix.SetNonblock(int(fd), true)
}

// question and permission are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	question struct {
		id uint64
		_  [72]byte
	}
	permission struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

// answer lets each sync run after the delay.
func (d *Injector) answer(questions *os.File) {
	defer questions.Close()
	defer context.AfterFunc(d.life, func() { _ = questions.Close() })()

	raw, err := questions.SyscallConn()
	if err != nil {
		return
	}

	d.hold(&d.syncs, func() func() {
		var q question
		if raw.Read(q.receive) != nil {
			return nil
		}

		return func() {
			p := permission{id: q.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			_ = raw.Control(func(fd uintptr) { ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&p)) }) // the process may have ended
		}
	})
}

// receive takes a question if there is one. It looks first, because the ioctl would wait.
func (q *question) receive(fd uintptr) bool {
	for {
		look := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(look, 0)
		switch {
		case errors.Is(err, unix.EINTR), look[0].Revents&unix.POLLERR != 0: // a signal has come
		case look[0].Revents&unix.POLLIN == 0:
			return false
		case ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(q)):
			return true
		}
	}
}

func ioctl(fd, request uintptr, arg unsafe.Pointer) (ok bool) {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(arg)); errno != unix.EINTR {
			return errno == 0
		}
	}
}
