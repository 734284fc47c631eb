//go:build !unix

package discovery

import (
	"errors"
	"io/fs"
	"os"
)

// tryLock takes the lock by creating a file that must not exist yet. unlock removes the file.
func tryLock(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL, 0o666)
	if errors.Is(err, fs.ErrExist) {
		return nil, errLocked
	}
	if err != nil {
		return nil, err
	}

	return func() { _ = errors.Join(f.Close(), os.Remove(path)) }, nil
}

// stuckLockAdvice returns advice for a lock that is never released.
func stuckLockAdvice(path string) string {
	return "remove " + path + " if the process that made it is gone"
}
