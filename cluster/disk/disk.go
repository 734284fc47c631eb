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

// FS is a file system. Names are those of package filepath.
type FS = vfs.FS

// File is an open file or directory of an FS.
type File = vfs.File

// Category is what writes are counted as; there is one for all.
const Category = vfs.WriteCategoryUnspecified

// OS is the machine's own file system. What is made on it is for this process's account alone.
var OS FS = private{vfs.Default}

// OnOS says whether a file is one of the machine's, whose room can be reserved.
func OnOS(f File) bool { return f.Fd() != vfs.InvalidFd }

// MakeDir makes a directory with its parents, and returns when a power cut does not take them back.
func MakeDir(on FS, dir string) error {
	if _, err := on.Stat(dir); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	parent := on.PathDir(dir)
	if parent != dir {
		if err := MakeDir(on, parent); err != nil {
			return err
		}
	}

	if err := on.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	return SyncDir(on, parent)
}

// SyncDir returns when the names in a directory are durable.
func SyncDir(on FS, dir string) error {
	d, err := on.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// temporary ends the name of a file that is to replace another.
const temporary = ".new"

// Replace replaces a small file, and returns when that is durable. After a crash it holds the old bytes or the new
// ones, whole. Two must not replace the same file at once.
func Replace(on FS, path string, data []byte) error {
	name := path + temporary
	f, err := on.Create(name, Category)
	if err != nil {
		return err
	}

	_, err = f.Write(append([]byte(nil), data...)) // an FS may change what it is given
	if err == nil {
		err = f.Sync()
	}

	err = errors.Join(err, f.Close())
	if err == nil {
		err = on.Rename(name, path)
	}

	if err != nil {
		_ = on.Remove(name) // on a full disk it would take what room there is
		return err
	}

	return SyncDir(on, on.PathDir(path))
}

// Read returns a small file. One of more than limit bytes is an error.
func Read(on FS, path string, limit int64) ([]byte, error) {
	f, err := on.Open(path)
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

// sumMark begins the last line of a file that WithSum made. JSON decoders have read the value before it.
const sumMark = "sum "

// WithSum appends a checksum, in a line of its own, to what ends with a line.
func WithSum(data []byte) []byte {
	return fmt.Appendf(data, "%s%016x\n", sumMark, xxh3.Hash(data))
}

// ErrSum says that a file does not hold what was written.
var ErrSum = errors.New("it is not what was written: its checksum is wrong")

// WithoutSum returns what WithSum was given. Data without a checksum is returned as it is if it ends with end, as
// what the first release wrote does.
func WithoutSum(data []byte, end string) ([]byte, error) {
	const length = len(sumMark) + 16 + 1
	if bytes.HasSuffix(data, []byte(end)) {
		return data, nil
	}
	if at := len(data) - length; at >= 0 && bytes.Equal(WithSum(data[:at:at]), data) {
		return data[:at], nil
	}

	return nil, ErrSum
}
