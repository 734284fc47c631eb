//go:build unix

package store

import (
	"os"

	"golang.org/x/sys/unix"
)

// unlock is needed because a memory mapping keeps a file locked even after the file is closed.
func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }
