package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/charset"
)

// File yields the addresses in a file: one per line, or several separated by commas, semicolons or spaces. A # begins a comment.
// The file may have any line endings, and may be in UTF-8 or UTF-16. People can write the file, and silos can announce themselves
// in it, even on a shared file system. The address of a silo that died without withdrawing it stays in the file. This does no
// harm as long as the file also names a running silo.
type File struct {
	Path string
	// Every is how often [File.Watch] reads the file again. Default 1 second.
	Every time.Duration
}

// maxFileBytes limits the size of the file.
const maxFileBytes = 1 << 20

// Seeds reads the file. If something in it is not an address, it returns an error that names the line.
func (f File) Seeds(context.Context) ([]string, error) {
	text, enc, err := f.read()
	if err != nil {
		return nil, err
	}

	var seeds []string
	lineNumber := 0
	for line := range charset.Lines(text) {
		lineNumber++
		for _, addr := range addresses(line) {
			if _, _, err := splitAddress(addr); err != nil {
				advice := "write host:port, and # before a comment"
				if enc.UTF16 != nil {
					advice += "; if a program added the line in another encoding, save the file as UTF-8"
				}
				return nil, &SourceError{f.String(), fmt.Errorf("line %d: %w", lineNumber, err), advice}
			}

			if len(seeds) == maxSeeds {
				return nil, &SourceError{f.String(), fmt.Errorf("it has more than %d addresses", maxSeeds), "a few silos are enough"}
			}

			seeds = append(seeds, addr)
		}
	}

	if len(seeds) == 0 {
		return nil, &SourceError{f.String(), ErrNone, "write the host:port of a silo into it, or wait until one announces itself"}
	}

	return sortUnique(seeds), nil
}

// Watch reads the file again every f.Every.
func (f File) Watch(ctx context.Context) iter.Seq2[[]string, error] {
	return poll(ctx, cmp.Or(max(f.Every, 0), time.Second), f)
}

func (f File) String() string { return "file:" + f.Path }

// read returns the text of the file, and the encoding in which it must be written back.
func (f File) read() (text string, enc charset.Encoding, err error) {
	info, err := os.Stat(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", enc, &SourceError{
			f.String(),
			fmt.Errorf("%w (%w)", ErrNone, err),
			"create it with one host:port per line, or wait until a silo announces itself",
		}
	}

	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("it is not a regular file")
	}

	if err != nil {
		return "", enc, f.wrapError(err)
	}

	file, err := os.Open(f.Path)
	if err != nil {
		return "", enc, f.wrapError(err)
	}

	data, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	err = errors.Join(err, file.Close())
	if err != nil {
		return "", enc, f.wrapError(err)
	}
	if len(data) > maxFileBytes {
		return "", enc, &SourceError{f.String(), fmt.Errorf("it has more than %d bytes", maxFileBytes), "check that it is the file of addresses"}
	}

	text, enc, err = charset.Decode(string(data))
	if err != nil {
		line := strings.Count(charset.Newlines(text), "\n") + 1
		return "", enc, &SourceError{f.String(), fmt.Errorf("line %d: %w", line, err), "save it again, preferably as UTF-8"}
	}

	return text, enc, nil
}

func (f File) wrapError(err error) error {
	return &SourceError{f.String(), err, "check the path, and this process's permissions for it"}
}

// Announce adds a line with addr, unless the file already contains addr. withdraw removes addr, together with its line if nothing
// but a comment is left. Everything else in the file is preserved, including its encoding and line endings. Both replace the file
// atomically, so readers see either the old file or the new one. A lock file beside it serialises concurrent announcements. The
// directory must be writable.
func (f File) Announce(ctx context.Context, addr string) (withdraw func(context.Context) error, err error) {
	if _, _, err := splitAddress(addr); err != nil {
		return nil, &FormError{addr, err.Error()}
	}
	if err := f.edit(ctx, func(text string) string { return addAddress(text, addr) }); err != nil {
		return nil, err
	}

	var once sync.Once
	return func(ctx context.Context) error {
		once.Do(func() {
			err = f.edit(ctx, func(text string) string { return removeAddress(text, addr) })
		})
		return err
	}, nil
}

// edit applies change to the text of the file while it holds the lock.
func (f File) edit(ctx context.Context, change func(string) string) error {
	unlock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()

	for {
		oldInfo, _ := os.Stat(f.Path)
		text, enc, err := f.read()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		changed := change(text)
		if changed == text && err == nil {
			return nil
		}

		encoded := enc.Encode(changed)
		if len(encoded) > maxFileBytes {
			return &SourceError{f.String(), fmt.Errorf("it would have more than %d bytes", maxFileBytes), "remove the addresses of silos that are gone"}
		}

		err = f.replace(encoded, oldInfo)
		if err == nil {
			return nil
		}
		if !errors.Is(err, errModified) {
			return f.wrapError(err)
		}
		if !backoff.Sleep(ctx, lockRetryDelay) {
			return &SourceError{f.String(), fmt.Errorf("%w: %w", err, context.Cause(ctx)), "try again when nobody else saves it"}
		}
	}
}

// errModified means that the file has changed since it was read. A person's editor does not take the lock.
var errModified = errors.New("it was saved by somebody else meanwhile")

// sameFileInfo reports whether two results of Stat describe the same, unmodified file.
func sameFileInfo(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// replace writes text to a temporary file, and renames that over the old file. oldInfo describes the file as the caller has read
// it, and is nil if there was none. replace returns errModified if the file has changed since.
func (f File) replace(text string, oldInfo fs.FileInfo) (err error) {
	mode := fs.FileMode(0o644)
	if oldInfo != nil {
		mode = oldInfo.Mode().Perm()
	}

	temp, err := os.CreateTemp(filepath.Dir(f.Path), "."+strings.TrimPrefix(filepath.Base(f.Path), ".")+".*")
	if err != nil {
		return err
	}

	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(temp.Name()))
		}
	}()

	_, err = temp.WriteString(text)
	err = errors.Join(err, temp.Chmod(mode), temp.Sync(), temp.Close())
	if err != nil {
		return err
	}
	if currentInfo, _ := os.Stat(f.Path); !sameFileInfo(oldInfo, currentInfo) {
		return errModified
	}

	return os.Rename(temp.Name(), f.Path)
}

// lockRetryDelay is the delay between attempts to acquire the lock.
const lockRetryDelay = 10 * time.Millisecond

// lock acquires the lock file beside the file, and waits if it is taken.
func (f File) lock(ctx context.Context) (unlock func(), err error) {
	for {
		unlock, err := tryLock(f.Path + ".lock")
		if err == nil {
			return unlock, nil
		}
		if !errors.Is(err, errLocked) {
			return nil, f.wrapError(err)
		}
		if !backoff.Sleep(ctx, lockRetryDelay) {
			return nil, &SourceError{f.String(), fmt.Errorf("somebody else has been changing it: %w", context.Cause(ctx)), stuckLockAdvice(f.Path + ".lock")}
		}
	}
}

var errLocked = errors.New("it is locked")
