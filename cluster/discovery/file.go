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

// File yields the addresses in a file: one a line, or several with commas, semicolons or spaces between them. #
// begins a comment. The file may have any line ends, and may be in UTF-8 or UTF-16. People can write the file, and
// silos can announce themselves in it, also on a shared file system. The address of a silo that died without
// withdrawing it stays in the file. This does no harm as long as the file also names a silo that runs.
type File struct {
	Path string
	// Every is how often [File.Watch] reads it again. Default 1 second.
	Every time.Duration
}

// maxFile bounds a file, in bytes.
const maxFile = 1 << 20

// Seeds reads the file. If something in it is not an address, it returns an error that names the line.
func (f File) Seeds(context.Context) ([]string, error) {
	text, enc, err := f.read()
	if err != nil {
		return nil, err
	}

	var seeds []string
	n := 0
	for line := range charset.Lines(text) {
		n++
		for _, addr := range addresses(line) {
			if _, _, err := splitAddress(addr); err != nil {
				next := "write host:port, and # before a comment"
				if enc.UTF16 != nil {
					next += "; if a program added the line in another encoding, save the file as UTF-8"
				}
				return nil, &SourceError{f.String(), fmt.Errorf("line %d: %w", n, err), next}
			}

			if len(seeds) == maxSeeds {
				return nil, &SourceError{f.String(), fmt.Errorf("it has more than %d addresses", maxSeeds), "some silos are enough"}
			}

			seeds = append(seeds, addr)
		}
	}

	if len(seeds) == 0 {
		return nil, &SourceError{f.String(), ErrNone, "write the host:port of a silo into it, or wait until one announces itself"}
	}

	return tidy(seeds), nil
}

// Watch reads the file again every f.Every.
func (f File) Watch(ctx context.Context) iter.Seq2[[]string, error] {
	return poll(ctx, cmp.Or(max(f.Every, 0), time.Second), f)
}

func (f File) String() string { return "file:" + f.Path }

// read returns the text of the file, and the encoding that restores it.
func (f File) read() (text string, enc charset.Encoding, err error) {
	info, err := os.Stat(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", enc, &SourceError{
			f.String(),
			fmt.Errorf("%w (%w)", ErrNone, err),
			"create it with one host:port a line, or wait until a silo announces itself",
		}
	}

	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("it is no regular file")
	}

	if err != nil {
		return "", enc, f.failed(err)
	}

	file, err := os.Open(f.Path)
	if err != nil {
		return "", enc, f.failed(err)
	}

	saved, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	err = errors.Join(err, file.Close())
	if err != nil {
		return "", enc, f.failed(err)
	}
	if len(saved) > maxFile {
		return "", enc, &SourceError{f.String(), fmt.Errorf("it has more than %d bytes", maxFile), "check that it is the file of addresses"}
	}

	text, enc, err = charset.Decode(string(saved))
	if err != nil {
		line := strings.Count(charset.Newlines(text), "\n") + 1
		return "", enc, &SourceError{f.String(), fmt.Errorf("line %d: %w", line, err), "save it again, best as UTF-8"}
	}

	return text, enc, nil
}

func (f File) failed(err error) error {
	return &SourceError{f.String(), err, "check the path, and the rights of this process there"}
}

// Announce adds a line with addr, unless the file has addr, and withdraw removes addr, with its line if nothing but
// a comment is left. All else in the file stays as it was, with its encoding and line ends. Both replace the file as
// a whole, so readers see either the old file or the new one. A lock file beside it makes concurrent announcements
// wait for each other. The directory must be writable.
func (f File) Announce(ctx context.Context, addr string) (withdraw func(context.Context) error, err error) {
	if _, _, err := splitAddress(addr); err != nil {
		return nil, &FormError{addr, err.Error()}
	}
	if err := f.edit(ctx, func(text string) string { return with(text, addr) }); err != nil {
		return nil, err
	}

	var once sync.Once
	return func(ctx context.Context) error {
		once.Do(func() {
			err = f.edit(ctx, func(text string) string { return without(text, addr) })
		})
		return err
	}, nil
}

// edit changes the text of the file, while nobody else does.
func (f File) edit(ctx context.Context, change func(string) string) error {
	unlock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()

	for {
		was, _ := os.Stat(f.Path)
		text, enc, err := f.read()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		changed := change(text)
		if changed == text && err == nil {
			return nil
		}

		next := enc.Encode(changed)
		if len(next) > maxFile {
			return &SourceError{f.String(), fmt.Errorf("it would have more than %d bytes", maxFile), "remove the addresses of silos that are gone"}
		}

		err = f.replace(next, was)
		if err == nil {
			return nil
		}
		if !errors.Is(err, errSaved) {
			return f.failed(err)
		}
		if !backoff.Sleep(ctx, lockPause) {
			return &SourceError{f.String(), fmt.Errorf("%w: %w", err, context.Cause(ctx)), "try again when nobody else saves it"}
		}
	}
}

// errSaved says that the file has changed since it was read. A person's editor does not take the lock.
var errSaved = errors.New("it was saved by somebody else meanwhile")

// same says whether two looks at the file found the same.
func same(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// replace renames a new file with that text over the old one. was describes the file as the caller has read it, and is nil
// if there was none. It returns errSaved if the file has changed since.
func (f File) replace(text string, was fs.FileInfo) (err error) {
	mode := fs.FileMode(0o644)
	if was != nil {
		mode = was.Mode().Perm()
	}

	next, err := os.CreateTemp(filepath.Dir(f.Path), "."+strings.TrimPrefix(filepath.Base(f.Path), ".")+".*")
	if err != nil {
		return err
	}

	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(next.Name()))
		}
	}()

	_, err = next.WriteString(text)
	err = errors.Join(err, next.Chmod(mode), next.Sync(), next.Close())
	if err != nil {
		return err
	}
	if now, _ := os.Stat(f.Path); !same(was, now) {
		return errSaved
	}

	return os.Rename(next.Name(), f.Path)
}

// lockPause is how long is waited before a lock that is taken is tried again.
const lockPause = 10 * time.Millisecond

// lock waits for the lock file beside the file.
func (f File) lock(ctx context.Context) (unlock func(), err error) {
	for {
		unlock, err := tryLock(f.Path + ".lock")
		if err == nil {
			return unlock, nil
		}
		if !errors.Is(err, errLocked) {
			return nil, f.failed(err)
		}
		if !backoff.Sleep(ctx, lockPause) {
			return nil, &SourceError{f.String(), fmt.Errorf("somebody else has been changing it: %w", context.Cause(ctx)), stuckLock(f.Path + ".lock")}
		}
	}
}

var errLocked = errors.New("it is locked")
