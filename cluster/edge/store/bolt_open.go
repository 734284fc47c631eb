//go:build !js

package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

const (
	fileName = "edge.db"
	lockWait = 200 * time.Millisecond // gives a process that is just exiting time to release the lock
)

// Open opens the store in a directory, and creates both if they are missing. No other account can read what it creates. In a
// browser, dir is the name of an IndexedDB database.
//
// It returns [ErrInUse], [ErrFull] or a [DamagedError].
func Open(ctx context.Context, dir string) (Store, error) {
	if dir == "" {
		return nil, errNoName
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	s := &bolt{dir: dir}
	path := filepath.Join(dir, fileName)
	err := create(path)
	if err == nil {
		err = inspect(dir, path)
	}

	if err == nil {
		err = catchDamage(dir, func() (err error) {
			s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockWait, NoStatistics: true, OpenFile: s.openFile})
			return err
		})
	}

	if err != nil {
		if s.release != nil {
			_ = s.release()
		}
		return nil, wrapErr("open", dir, err)
	}

	return s, nil
}

// openFile opens the file for bbolt, and sets s.release. So the store can close the file even if bbolt has panicked.
func (s *bolt) openFile(name string, flag int, mode os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(name, flag, mode)
	if err == nil {
		s.release = func() error {
			unlock(f)
			return f.Close()
		}
	}

	return f, err
}

// create creates the file if it is missing. It writes the file under a temporary name first, so a crash leaves no partial file at
// path.
func create(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	dir := filepath.Dir(path)
	if err := makeDir(dir); err != nil {
		return err
	}

	tempFile, err := os.CreateTemp(dir, fileName+".new-")
	if err != nil {
		return err
	}
	defer os.Remove(tempFile.Name())

	if err := errors.Join(tempFile.Close(), initFile(tempFile.Name())); err != nil {
		return err
	}

	// Unlike a rename, a hard link never replaces a file that another process has created first. Some file systems have no hard
	// links.
	if os.Link(tempFile.Name(), path) != nil {
		_, err = os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = os.Rename(tempFile.Name(), path)
		}
	}

	return errors.Join(err, syncDir(dir))
}

func initFile(path string) error {
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		return err
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket(bucket)
		return err
	})

	return errors.Join(err, db.Close())
}

// makeDir creates a directory and its missing parents, and syncs them so that they survive a power cut.
func makeDir(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return syncDir(parent)
}

func syncDir(dir string) error {
	if runtime.GOOS == "windows" { // Windows cannot sync a directory, and journals directory changes itself
		return nil
	}

	d, err := os.Open(dir)
	if err != nil {
		return err
	}

	return errors.Join(d.Sync(), d.Close())
}

// wrapErr wraps an error of bbolt or of the system, and converts it to ErrInUse or ErrFull where appropriate.
func wrapErr(action, dir string, err error) error {
	if _, ok := errors.AsType[*DamagedError](err); ok {
		return err
	}

	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		err = ErrInUse
	case isDiskFull(err):
		err = fmt.Errorf("%w (%v)", ErrFull, err)
	}

	return fmt.Errorf("%s the database %q: %w", action, dir, err)
}

// isDiskFull reports whether an error means that the disk is full. It also compares texts, because bbolt keeps only the text of the
// error when it fails to grow the file.
func isDiskFull(err error) bool {
	errnos := []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG}
	if runtime.GOOS == "windows" {
		errnos = []syscall.Errno{39, 112} // ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL
	}

	for _, errno := range errnos {
		if errors.Is(err, errno) || strings.HasSuffix(err.Error(), errno.Error()) {
			return true
		}
	}

	return false
}
