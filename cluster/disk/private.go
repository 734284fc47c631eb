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

// What a silo stores must be closed to the other accounts of the machine. private, which is OS, creates files and
// directories that only their owner can use. A silo also calls Protect when it opens its data directory, for files that are
// already there.

// others are the permission bits of the group and of all other accounts.
const others fs.FileMode = 0o077

// private is the machine's file system, on which all that is made is the owner's alone. Where that cannot be had, as on
// disks that know no owners, [Protect] says so.
type private struct{ vfs.FS }

// Unwrap is for package vfs.
func (p private) Unwrap() vfs.FS { return p.FS }

// mine makes a file that was just created readable only by its owner.
func mine(f File, err error, name string) (File, error) {
	if err == nil {
		_ = os.Chmod(name, 0o600)
	}
	return f, err
}

func (p private) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	f, err := p.FS.Create(name, c)
	return mine(f, err, name)
}

func (p private) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (File, error) {
	if _, err := p.Stat(name); err == nil {
		return p.FS.OpenReadWrite(name, c, o...)
	}
	f, err := p.FS.OpenReadWrite(name, c, o...)
	return mine(f, err, name)
}

func (p private) MkdirAll(name string, mode os.FileMode) error {
	return p.FS.MkdirAll(name, mode&^others)
}

func (p private) Lock(name string) (io.Closer, error) {
	lock, err := p.FS.Lock(name)
	if err == nil {
		_ = os.Chmod(name, 0o600)
	}
	return lock, err
}

// Protect closes a directory of the machine, and all below it, to other accounts: earlier releases let them read.
// It does not look into the folders of dir that are named, which may be large. Their own mode protects their contents.
func Protect(dir string, unvisited ...string) error {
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

		if err == nil && info.Mode().Perm()&others != 0 {
			err = os.Chmod(path, info.Mode().Perm()&^others)
		}

		if err == nil && entry.IsDir() && filepath.Dir(path) == root && slices.Contains(unvisited, entry.Name()) {
			return fs.SkipDir
		}

		return err
	})
}
