//go:build unix

package osfile

import (
	"errors"
	"io"
	"os"
	"syscall"
)

func lock(f *os.File) (io.Closer, error) {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = ErrLocked
	}
	return locked{f}, err
}

// locked is a locked file. Close unlocks it explicitly, because a child process that is just starting would otherwise keep the
// lock until its exec.
type locked struct{ file *os.File }

func (l locked) Close() error {
	return errors.Join(syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN), l.file.Close())
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
