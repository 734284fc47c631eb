package silo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
)

// This file has the Disk for tests, and the first two checks of the data directory at startup: probeDisk and
// checkDataDirComplete.

// Disk is an in-memory disk whose power can be cut. Silos of one process that share a Disk, each with a DataDir of its own, lose
// power at the same moment. For tests.
type Disk struct {
	files  disk.FS        // a *disk.Memory. Naming that type would make importers compile its generic code: see serverOf
	stalls *disk.Stalling // wraps files
}

// NewDisk returns an empty disk.
//
//go:noinline
func NewDisk() *Disk { return diskOf(disk.NewMemory()) }

func diskOf(files *disk.Memory) *Disk { return &Disk{files, disk.NewStalling(files)} }

// Stall makes operations on a file, or below a directory, wait until resume is called. It requires real time: under
// testing/synctest the clock stands still while any goroutine waits for a lock.
func (d *Disk) Stall(path string, ops disk.Ops) (resume func()) { return d.stalls.Stall(path, ops) }

// Intercept sets a function that is called before each operation, and may delay it or make it fail: see
// [disk.Stalling.Intercept]. A delay requires real time, as Stall does, or the runtime of "martinelli test".
// The disk that CutPower returns has no such function.
func (d *Disk) Intercept(f func(op disk.Ops, path string) error) { d.stalls.Intercept(f) }

// Syncs returns how many times the silos have synced a file or a directory of the disk.
func (d *Disk) Syncs() int { return d.stalls.Synced() }

// CutPower cuts the power of all silos that use the disk: from then on they cannot store anything, and acknowledge
// nothing that has to be stored. It returns the disk as it is when the power is back: with everything that was
// synced, and with about unsynced percent of the file blocks and file names that were not, chosen by the seed. Kill
// the silos (Network.Kill), stop them, and start them on the new disk.
func (d *Disk) CutPower(unsynced int, seed uint64) *Disk {
	return diskOf(d.files.(*disk.Memory).Cut(unsynced, seed))
}

// Damage flips one bit in a file below dir, both chosen by the seed, and returns a description of the changed byte.
func (d *Disk) Damage(dir string, seed uint64) (string, error) {
	var files []string
	if err := d.collectFiles(dir, &files); err != nil || len(files) == 0 {
		return "", err
	}

	rng := rand.New(rand.NewPCG(seed, 0))
	file := files[rng.IntN(len(files))]
	data, err := disk.Read(d.files, file, math.MaxInt64-1)
	if err != nil {
		return file, err
	}

	offset := rng.IntN(len(data))
	data[offset] ^= 1 << rng.IntN(8)
	return fmt.Sprintf("byte %d of %d of %s", offset, len(data), file), disk.Replace(d.files, file, data)
}

// Search returns the files below dir that contain a text, to test an erasure. It may fail while a silo removes files. Some files
// are compressed, and only random text survives compression unchanged.
func (d *Disk) Search(dir, text string) (found []string, _ error) {
	var files []string
	if err := d.collectFiles(dir, &files); err != nil {
		return nil, err
	}

	needle := []byte(text)
	buffer := make([]byte, len(needle)+searchChunk)
	for _, file := range files {
		contains, err := d.contains(file, needle, buffer)
		if err != nil {
			return nil, err
		}

		if contains {
			found = append(found, file)
		}
	}

	return found, nil
}

// searchChunk is how many bytes Search reads at once.
const searchChunk = 32 << 10

// contains reports whether a file contains text. It reads the file through buffer, which must be longer than text.
func (d *Disk) contains(file string, text, buffer []byte) (bool, error) {
	f, err := d.files.Open(file)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()

	overlap := 0 // the number of bytes kept from the end of the previous chunk, in which the text may begin
	for {
		n, err := f.Read(buffer[overlap:])
		chunk := buffer[:overlap+n]

		switch {
		case bytes.Contains(chunk, text):
			return true, nil
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, err
		}

		overlap = copy(buffer, chunk[max(len(chunk)-len(text), 0):])
	}
}

// collectFiles appends the paths of the non-empty files below dir to files, in sorted order.
func (d *Disk) collectFiles(dir string, files *[]string) error {
	names, err := d.files.List(dir)
	slices.Sort(names)

	for _, name := range names {
		path := d.files.PathJoin(dir, name)
		info, err := d.files.Stat(path)
		switch {
		case err != nil:
			return err
		case info.IsDir():
			if err := d.collectFiles(path, files); err != nil {
				return err
			}
		case info.Size() > 0:
			*files = append(*files, path)
		}
	}

	return err
}

// fileSystem returns the file system that DataDir is on.
func (c Config) fileSystem() disk.FS {
	switch {
	case c.watchedDisk != nil:
		return c.watchedDisk
	case c.Disk != nil:
		return c.Disk.stalls
	}

	return disk.OS
}

// probeDisk performs the first operation on the DataDir, through the watched file system. This detects a disk that had already
// stalled before the silo started.
func (s *run) probeDisk(context.Context) error {
	if s.config.DataDir != "" {
		_, _ = s.config.fileSystem().List(s.config.DataDir) // the result does not matter
	}
	return nil
}

// checkDataDirComplete refuses a DataDir that has lost the whole directory of its variables or its ledger, because that database
// would start from scratch, empty. Those databases detect single missing files themselves. It also refuses a new DataDir with an
// incomplete backup.
func (s *run) checkDataDirComplete(store *consensus.Store) error {
	c := s.config

	// Begun is true once the store's membership log has held an entry. Before that, no directory can have been lost.
	if !store.Begun() {
		pending := backup.Pending(c.DataDir)
		names, err := c.fileSystem().List(pending)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return consensus.DiskError(c.DataDir, err)
		}
		if len(names) > 0 && !s.restore.Pending() {
			return fmt.Errorf("%s holds a part of a backup, so the cluster would begin empty: keep it, and restore the backup into a new directory", pending)
		}

		return nil
	}

	for _, name := range []string{"variables", ledgers.LedgerPart} { // every release creates these directories before the membership log
		names, err := c.fileSystem().List(s.config.dataDir().Below(name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return consensus.DiskError(c.DataDir, err)
		}
		if len(names) == 0 {
			return &consensus.Damaged{Dir: c.DataDir, Cause: fmt.Errorf("its directory %s is missing or empty", name)}
		}
	}

	return nil
}

// variablesFS returns the file system that the variables are stored on.
func (s *run) variablesFS() disk.FS {
	if s.config.DataDir == "" {
		return s.config.Memory.files
	}
	return s.config.fileSystem()
}

func (c Config) dataDir() disks.Dir { return disks.Dir{Path: c.DataDir, FS: c.fileSystem()} }
