package osfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// ErrLocked says that somebody else has the lock.
var ErrLocked = errors.New("it is locked")

// Lock locks a file, which it makes if there is none, until the result is closed or the process ends. A second Lock fails
// with ErrLocked, in the same process too.
func Lock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	held, err := lock(f)
	if err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: path, Err: err}, f.Close())
	}

	return held, nil
}

// SyncDir returns when the names in a directory are durable. It is not for files: sync those through the handle that wrote
// them, because Windows refuses to sync one that is open only for reading.
func SyncDir(dir string) error { return syncDir(dir) }
