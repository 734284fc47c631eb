package osfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// A named lock is a lock on a file in the kernel's memory (tmpfs). The kernel releases that lock when all threads
// of the process have ended, but not while the process is paused. The holder writes a fingerprint into the file once it has the
// lock, and erases the fingerprint before it releases the lock. So a free lock on a file with a fingerprint proves that its
// holder has died. The fingerprint identifies the file itself, and is not valid for a copy.
//
// The descriptor is not wrapped in an os.File, because the garbage collector might close that.

const lockPathPrefix = "/dev/shm/martinelli-"

var keepLocksUntilExit atomic.Bool

// KeepHolds makes this process hold each named lock until it ends, even if it is released.
func KeepHolds() { keepLocksUntilExit.Store(true) }

// Hold holds the lock with the given name until release is called or the process ends. release must be called at most once. The
// name must never have been held before.
func Hold(name string) (release func(), err error) {
	path := lockPathPrefix + name
	fd, err := unix.Open(path, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: err}
	}

	release = func() {
		if keepLocksUntilExit.Load() {
			return
		}

		_ = unix.Unlink(path)
		if unix.Ftruncate(fd, 0) == nil { // otherwise keep the lock, because another process may already have opened the file with the fingerprint
			_ = unix.Close(fd)
		}
	}

	fingerprint, err := lockAndFingerprint(fd, name)
	if err == nil {
		_, err = unix.Write(fd, []byte(fingerprint))
	}

	if err != nil {
		release()
		return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
	}

	return release, nil
}

// DiedHolding reports whether a process on this machine, and of this account, has ended while it held the named lock. It returns
// true only once, because it removes the file that the process has left behind. A result of false proves nothing.
func DiedHolding(name string) bool {
	path := lockPathPrefix + name
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	fingerprint, err := lockAndFingerprint(fd, name)
	if err != nil {
		return false
	}

	_ = unix.Unlink(path)
	found := make([]byte, len(fingerprint)+1)
	n, err := unix.Read(fd, found)

	return err == nil && string(found[:n]) == fingerprint
}

// lockAndFingerprint locks a file, and returns a fingerprint that distinguishes it from all other files on all machines.
func lockAndFingerprint(fd int, name string) (string, error) {
	var file unix.Stat_t
	var system unix.Statfs_t
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err := errors.Join(err, unix.Fstat(fd, &file), unix.Fstatfs(fd, &system)); err != nil {
		return "", err
	}
	if system.Type != unix.TMPFS_MAGIC || file.Uid != uint32(os.Geteuid()) {
		return "", errors.New("it is not on tmpfs, or belongs to another account")
	}

	return fmt.Sprintf("%s %d %d %s", name, file.Dev, file.Ino, boot), unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
}
