package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The stored files of package grains/files in a backup. There is no list of them: eachRecord finds their records (seam.Record)
// among the states in the backup's own ledger file. Each upload gets a new name, so a file that has the same name in a base has
// the same bytes. In this file, "file" usually means a stored file. WriteFiles fetches the bytes that no base has, Open checks
// all files, and Prepare copies all files into a data directory. Names become paths, and a record may be forged or damaged, so
// seam.CheckName checks each name first.

// The ledger of a backup has the record of each stored file, with the name, the size and the hash of its bytes. The bytes are in
// filesDir under that name, in the first backup of the chain that has the record.
const filesDir = "files"

// maxConcurrentFiles is how many files are copied or checked at a time.
const maxConcurrentFiles = 8

// maxNamedKeys is how many keys of lost files an error names.
const maxNamedKeys = 10

// ErrLostFile means that the cluster has a file whose bytes are missing or damaged.
var ErrLostFile = errors.New("the bytes of a file are missing or damaged")

// Stored describes the files of package grains/files in a backup.
type Stored struct {
	// Count and Bytes cover all files that a restore brings back. New is how many of those bytes are in no base.
	Count int64 `json:"count"`
	Bytes int64 `json:"bytes"`
	New   int64 `json:"new"`
	// Lost lists the sorted names of the files whose bytes were missing, damaged or unreadable when the backup was taken.
	Lost []string `json:"lost,omitempty"`
	// LeftOut reports that the backup has the records of the files, but none of their bytes.
	LeftOut bool `json:"leftOut,omitempty"`
}

// eachRecord calls f with the records of the files that a backup has, several at a time. It stops after an error.
func (c *Chain) eachRecord(f func(wire.ID, seam.Record) error) error {
	if c.Stored == nil || c.Stored.LeftOut {
		return nil
	}

	ledger, err := c.File(Ledger)
	if err != nil {
		return err
	}
	defer ledger.Close()

	group, groupCtx := errgroup.WithContext(context.Background())
	group.SetLimit(maxConcurrentFiles)

	err = commit.SnapshotStates(ledger, func(w commit.Write) bool {
		if seam.IsRecord(w.Key.Grain, w.Key.State) && len(w.Value) > 0 {
			r, err := seam.DecodeRecord(w.Value)
			group.Go(func() error {
				_, isLost := slices.BinarySearch(c.Stored.Lost, r.Name)
				err = cmp.Or(err, seam.CheckName(r.Name))
				if err != nil || isLost || groupCtx.Err() != nil {
					return err
				}

				return f(w.Key.Grain, r)
			})
		}

		return groupCtx.Err() == nil
	})

	return cmp.Or(group.Wait(), err)
}

// findBackupWith returns the backup in the chain that has the bytes of the named file, or nil if none has. The chain may be nil.
func (c *Chain) findBackupWith(name string) *Chain {
	for ; c != nil; c = c.base {
		if _, err := os.Lstat(c.pathOf(name)); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}

	return c
}

func (c *Chain) pathOf(name string) string { return filepath.Join(c.dir, filesDir, name) }

// copyChecked passes the bytes that fill writes on to dest. It returns ErrLostFile if they do not match the record's hash.
func copyChecked(r seam.Record, dest io.Writer, fill func(io.Writer) error) error {
	hash := xxh3.New()
	if err := fill(io.MultiWriter(hash, dest)); err != nil {
		return err
	}
	if fmt.Sprintf("%x", hash.Sum128().Bytes()) != r.Sum {
		return ErrLostFile
	}

	return nil
}

// readFile copies the bytes of a record from the chain, and checks them.
func (c *Chain) readFile(r seam.Record, dest io.Writer) error {
	backupWithFile := c.findBackupWith(r.Name)
	name := filesDir + "/" + r.Name
	if backupWithFile == nil {
		return &Damaged{c.dir, name, "it is missing here and in all bases"}
	}

	f, err := os.Open(backupWithFile.pathOf(r.Name))
	if err != nil {
		return err
	}
	defer f.Close()

	err = copyChecked(r, dest, func(dest io.Writer) error {
		_, err := io.Copy(dest, f)
		return err
	})
	if err != ErrLostFile {
		return err
	}

	err = (&Damaged{backupWithFile.dir, name, "it has other bytes than were stored"})
	if backupWithFile != c {
		err = fmt.Errorf("%s is an incremental backup, and %w: %w", c.dir, ErrBase, err)
	}

	return err
}

func (c *Chain) checkFiles() error {
	return c.eachRecord(func(_ wire.ID, r seam.Record) error { return c.readFile(r, io.Discard) })
}

// fillFiles creates the directory of files, and calls f with each record of a chain.
func (w *Writer) fillFiles(chain *Chain, f func(wire.ID, seam.Record) error) error {
	dir := filepath.Join(w.dir, filesDir)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := chain.eachRecord(f); err != nil {
		return err
	}

	return syncDir(dir)
}

// copyFiles copies all files of a chain.
func (w *Writer) copyFiles(chain *Chain) error {
	if chain.Stored == nil {
		return nil
	}

	return w.fillFiles(chain, func(_ wire.ID, r seam.Record) error {
		return w.create(filepath.Join(filesDir, r.Name), func(dest io.Writer) error { return chain.readFile(r, dest) })
	})
}

// written returns what was written so far, as a backup with files.
func (w *Writer) written() (*Chain, error) {
	m, err := w.describe(Manifest{Stored: &Stored{}})
	return &Chain{Manifest: &m, dir: w.dir, base: w.base}, err
}

// HasFiles reports whether the backup's ledger has the record of a file. Call it after the ledger is written.
func (w *Writer) HasFiles() (bool, error) {
	c, err := w.written()
	if err != nil {
		return false, err
	}

	found := errors.New("a record")
	err = c.eachRecord(func(wire.ID, seam.Record) error { return found })
	if errors.Is(err, found) {
		return true, nil
	}

	return false, err
}

// WriteFiles stores the bytes of each file that the backup's ledger has and no base has. Call it after the ledger is written.
// fetch is called from several goroutines, and returns ErrLostFile if it finds no bytes. WriteFiles continues after that, and
// lists the name in Stored.Lost. Unless partial is set, it then returns an ErrLostFile that names the keys of the first lost
// files. The backup can still be finished after that error.
func (w *Writer) WriteFiles(partial bool, fetch func(name string, dest io.Writer) error) (*Stored, error) {
	c, err := w.written()
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	var summary Stored
	var lostKeys []string
	err = w.fillFiles(c, func(id wire.ID, r seam.Record) (err error) {
		name := filepath.Join(filesDir, r.Name)
		isNew := w.base.findBackupWith(r.Name) == nil
		if isNew {
			err = w.create(name, func(dest io.Writer) error {
				return copyChecked(r, dest, func(dest io.Writer) error { return fetch(r.Name, dest) })
			})
		}

		mu.Lock()
		defer mu.Unlock()

		switch {
		case errors.Is(err, ErrLostFile):
			summary.Lost = append(summary.Lost, r.Name)
			if len(lostKeys) < maxNamedKeys {
				lostKeys = append(lostKeys, fmt.Sprintf("key %.100q of %s", id.Key(), id.Kind()))
			}
			return os.Remove(filepath.Join(w.dir, name))
		case isNew:
			summary.New += int64(r.Size)
		}

		summary.Count, summary.Bytes = summary.Count+1, summary.Bytes+int64(r.Size)
		return err
	})

	slices.Sort(summary.Lost)
	if err != nil || partial || len(summary.Lost) == 0 {
		return &summary, err
	}

	slices.Sort(lostKeys)
	if more := len(summary.Lost) - len(lostKeys); more > 0 {
		lostKeys = append(lostKeys, fmt.Sprintf("and %d more", more))
	}

	return &summary, fmt.Errorf("%w: %s", ErrLostFile, strings.Join(lostKeys, ", "))
}

// HoldsFile reports whether the directory of a backup has the bytes of the named file, or may have them because it cannot be
// read.
func HoldsFile(dir, name string) bool { return (&Chain{dir: dir}).findBackupWith(name) != nil }

// EachFile calls f with the record and the path of each file of a backup that Prepare has created, from several goroutines.
func EachFile(dir string, f func(r seam.Record, path string) error) error {
	c, err := resolve(dir)
	if err != nil {
		return err
	}
	return c.eachRecord(func(_ wire.ID, r seam.Record) error { return f(r, c.pathOf(r.Name)) })
}
