package actor

import (
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// An optimisation for Linux. The Guard wraps each TCP connection in a socket before the handshake. While the process is busy, a
// socket reads and writes with syscall.RawSyscall, which does not notify Go's scheduler (tuning.Values.UntoldBytes limits the
// size of such calls). The monitor is the sysmon thread of Go's runtime.

// socket is a TCP connection that makes raw system calls while the process is busy. The calls never block, because the network
// poller still does the waiting. An ordinary system call wakes the monitor thread, which then checks every 20 µs whether to give
// the processor to another thread.
type socket struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out socketIO
}

// socketIO holds the state of a socket's reads or of its writes.
type socketIO struct {
	sync.Mutex
	step  func(fd uintptr) (done bool) // created once, so that a call allocates nothing
	b     []byte
	n     int
	errno syscall.Errno
}

// newSocket wraps a TCP connection. It returns any other connection as it is.
func newSocket(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}

	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}

	s := &socket{TCPConn: tcp, raw: raw}
	s.in.step, s.out.step = s.in.read, s.out.write
	return s
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return s.TCPConn.Read(b)
	}

	t := &s.in
	t.Lock()
	defer t.Unlock()

	t.b = b
	t.n = 0
	t.errno = 0
	err := s.raw.Read(t.step)
	t.b = nil

	if err == nil && t.errno == 0 && t.n == 0 {
		return 0, io.EOF
	}

	return t.n, s.failure("read", err, t.errno)
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) {
	t := &s.out
	t.Lock()
	defer t.Unlock()

	t.b = b
	t.n = 0
	t.errno = 0
	err := s.raw.Write(t.step)
	t.b = nil

	return t.n, s.failure("write", err, t.errno)
}

// failure returns the error that package net would return.
func (s *socket) failure(op string, err error, errno syscall.Errno) error {
	if e, ok := err.(*net.OpError); ok {
		err = e.Err
	} else if errno != 0 {
		err = os.NewSyscallError(op, errno)
	}

	if err == nil {
		return nil
	}

	return &net.OpError{Op: op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
}

// read and write are the functions for syscall.RawConn. If they return false, the poller waits for the socket and calls them
// again. They repeat a system call that was interrupted.
func (t *socketIO) read(fd uintptr) (done bool) {
	for {
		switch n, errno := systemCall(syscall.SYS_READ, syscall.Read, fd, t.b); errno {
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.n = max(n, 0)
			t.errno = errno
			return true
		}
	}
}

func (t *socketIO) write(fd uintptr) (done bool) {
	for t.n < len(t.b) && t.errno == 0 {
		switch n, errno := systemCall(syscall.SYS_WRITE, syscall.Write, fd, t.b[t.n:]); errno {
		case 0:
			t.n += n
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.errno = errno
		}
	}

	return true
}

// systemCall reads or writes b, which is not empty. If it can, it makes the raw system call with the given number. Otherwise it
// calls ordinary, which does the same but notifies the scheduler.
func systemCall(number uintptr, ordinary func(int, []byte) (int, error), fd uintptr, b []byte) (int, syscall.Errno) {
	if raceDetector || len(b) > tuning.Get().UntoldBytes || !busy() {
		n, err := ordinary(int(fd), b)
		errno, _ := err.(syscall.Errno)
		return n, errno
	}

	n, _, errno := syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	return int(n), errno
}

const (
	// busyFor is how long the monitor may sleep during raw system calls. It equals the time slice of a goroutine.
	busyFor = 10 * time.Millisecond
	// busyCalls is how many system calls within busyFor make a process busy. A process with fewer calls needs no timer.
	busyCalls = 8
)

// The monitor also preempts goroutines. It sleeps from when the process is idle until a system call or the next timer. So raw
// system calls are used only while a timer is due within busyFor.
var monitor struct {
	until atomic.Int64 // when that timer is due, relative to processStart
	began atomic.Int64 // when the current count of calls began
	calls atomic.Int32
}

var processStart = time.Now()

// busy reports whether a system call may be raw. It starts a timer that keeps the monitor awake for busyFor. It does so after
// busyCalls calls within busyFor, or when a call comes just after the last timer.
func busy() bool {
	now := int64(time.Since(processStart))
	until := monitor.until.Load()
	if now < until {
		return true
	}

	if now-monitor.began.Load() > int64(busyFor) {
		monitor.began.Store(now)
		monitor.calls.Store(0)
	}

	if stillBusy := now < until+int64(busyFor/busyCalls); stillBusy || monitor.calls.Add(1) == busyCalls {
		// The timer does nothing but wake the monitor.
		time.AfterFunc(busyFor, func() {})
		monitor.until.Store(now + int64(busyFor))
	}

	return false // this ordinary call wakes the monitor, which then sees the timer
}
