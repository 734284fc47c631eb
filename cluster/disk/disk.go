package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/zeebo/xxh3"
)

// FS is a file system. It uses the path syntax of package filepath.
type FS = vfs.FS

// File is an open file or directory of an FS.
type File = vfs.File

// Category is the write category, for pebble's statistics, that all writes use.
const Category = vfs.WriteCategoryUnspecified

// OS is the operating system's file system. Files and directories that are created on it are accessible only to this process's
// account.
var OS FS = private{vfs.Default}

// OnOS reports whether f is a file of the operating system, for which disk space can be preallocated.
func OnOS(f File) bool { return f.Fd() != vfs.InvalidFd }

// MakeDir creates a directory and its parents, and returns when they are durable.
func MakeDir(fsys FS, dir string) error {
	if _, err := fsys.Stat(dir); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	parent := fsys.PathDir(dir)
	if parent != dir {
		if err := MakeDir(fsys, parent); err != nil {
			return err
		}
	}

	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	return SyncDir(fsys, parent)
}

// SyncDir syncs a directory, which makes its entries durable.
func SyncDir(fsys FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// tempSuffix ends the name of a temporary file that will replace another file.
const tempSuffix = ".new"

// Replace atomically replaces a small file, and returns when the new contents are durable. After a crash the file contains either
// the old or the new bytes, completely. Two calls must not replace the same file concurrently.
func Replace(fsys FS, path string, data []byte) error {
	tempPath := path + tempSuffix
	f, err := fsys.Create(tempPath, Category)
	if err != nil {
		return err
	}

	_, err = f.Write(append([]byte(nil), data...)) // an FS may modify the buffer that it is given
	if err == nil {
		err = f.Sync()
	}

	err = errors.Join(err, f.Close())
	if err == nil {
		err = fsys.Rename(tempPath, path)
	}

	if err != nil {
		_ = fsys.Remove(tempPath) // on a full disk the file would use up the remaining space
		return err
	}

	return SyncDir(fsys, fsys.PathDir(path))
}

// Read returns the contents of a small file. It fails if the file has more than limit bytes.
func Read(fsys FS, path string, limit int64) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = fmt.Errorf("%s has more than %d bytes", path, limit)
	}

	return data, err
}

// checksumPrefix begins the last line of the output of WithSum. That line follows the data, so a JSON decoder finishes reading a
// value before it reaches the checksum.
const checksumPrefix = "sum "

// WithSum appends a checksum, on a line of its own, to data that ends with a newline.
func WithSum(data []byte) []byte {
	return fmt.Appendf(data, "%s%016x\n", checksumPrefix, xxh3.Hash(data))
}

// ErrSum means that a file does not contain what was written to it.
var ErrSum = errors.New("it is not what was written: its checksum is wrong")

// WithoutSum verifies and removes the checksum that WithSum appended. Data without a checksum is returned unchanged if it ends
// with end, as the files of the first release do.
func WithoutSum(data []byte, end string) ([]byte, error) {
	const length = len(checksumPrefix) + 16 + 1
	if bytes.HasSuffix(data, []byte(end)) {
		return data, nil
	}
	if checksumStart := len(data) - length; checksumStart >= 0 && bytes.Equal(WithSum(data[:checksumStart:checksumStart]), data) {
		return data[:checksumStart], nil
	}

	return nil, ErrSum
}
