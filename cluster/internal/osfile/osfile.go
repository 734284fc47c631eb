package osfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// ErrLocked means that the lock is already held.
var ErrLocked = errors.New("it is locked")

// Lock locks a file, creating it if necessary, until the result is closed or the process ends. A second Lock fails with
// ErrLocked, even in the same process.
func Lock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	lockedFile, err := lock(f)
	if err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: path, Err: err}, f.Close())
	}

	return lockedFile, nil
}

// SyncDir returns once the entries of a directory are durable. Do not use it for files. Sync a file through the handle that wrote
// it, because Windows refuses to sync a file that is open only for reading.
func SyncDir(dir string) error { return syncDir(dir) }
