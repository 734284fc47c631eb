package osfile

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

// lock locks the first byte of an empty file. Programs that copy or scan the directory can still open it.
func lock(f *os.File) (io.Closer, error) {
	const how = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), how, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		err = ErrLocked
	}

	return locked{f}, err
}

// locked is a locked file. Close unlocks it explicitly, because Windows would otherwise release the lock only some time later.
type locked struct{ file *os.File }

func (l locked) Close() error {
	return errors.Join(windows.UnlockFileEx(windows.Handle(l.file.Fd()), 0, 1, 0, new(windows.Overlapped)), l.file.Close())
}

// syncDir opens the directory for writing, without which Windows flushes nothing.
func syncDir(dir string) error {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return &fs.PathError{Op: "open", Path: dir, Err: err}
	}

	const shared = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	d, err := windows.CreateFile(name, windows.GENERIC_WRITE, shared, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: dir, Err: err}
	}

	err = windows.FlushFileBuffers(d)
	if errors.Is(err, windows.ERROR_INVALID_FUNCTION) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // a network share cannot flush a directory
	}

	err = errors.Join(err, windows.CloseHandle(d))
	if err != nil {
		return &fs.PathError{Op: "sync", Path: dir, Err: err}
	}

	return nil
}
