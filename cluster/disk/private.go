package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// What a silo stores must be inaccessible to the other accounts on the machine. The type private, which implements OS, creates
// files and directories that only their owner can use. A silo also calls Protect when it opens its data directory, for files that
// already exist.

// groupAndOthers are the permission bits of the group and of all other accounts.
const groupAndOthers fs.FileMode = 0o077

// private is the operating system's file system, on which everything that is created is accessible only to its owner. Where that
// is impossible, as on file systems without ownership, [Protect] reports it.
type private struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (p private) Unwrap() vfs.FS { return p.FS }

// restrictToOwner makes a file that was just created readable only by its owner.
func restrictToOwner(f File, err error, name string) (File, error) {
	if err == nil {
		_ = os.Chmod(name, 0o600)
	}
	return f, err
}

func (p private) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	f, err := p.FS.Create(name, c)
	return restrictToOwner(f, err, name)
}

func (p private) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (File, error) {
	if _, err := p.Stat(name); err == nil {
		return p.FS.OpenReadWrite(name, c, o...)
	}
	f, err := p.FS.OpenReadWrite(name, c, o...)
	return restrictToOwner(f, err, name)
}

func (p private) MkdirAll(name string, mode os.FileMode) error {
	return p.FS.MkdirAll(name, mode&^groupAndOthers)
}

func (p private) Lock(name string) (io.Closer, error) {
	lock, err := p.FS.Lock(name)
	if err == nil {
		_ = os.Chmod(name, 0o600)
	}
	return lock, err
}

// Protect removes other accounts' access to a directory of the operating system, and to everything below it. Earlier releases let
// those accounts read. Protect does not descend into the subdirectories of dir that are named in skipDirs, which may be large.
// Their own mode protects their contents.
func Protect(dir string, skipDirs ...string) error {
	root, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}

	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() && !entry.Type().IsRegular() {
			return err
		}

		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}

		if err == nil && info.Mode().Perm()&groupAndOthers != 0 {
			err = os.Chmod(path, info.Mode().Perm()&^groupAndOthers)
		}

		if err == nil && entry.IsDir() && filepath.Dir(path) == root && slices.Contains(skipDirs, entry.Name()) {
			return fs.SkipDir
		}

		return err
	})
}
