//go:build unix

package store

import (
	"os"

	"golang.org/x/sys/unix"
)

// unlock is needed because a mapping keeps the lock of a file that is closed.
func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }
