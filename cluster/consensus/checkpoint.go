package consensus

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// This file handles snapshots whose state lies mostly in immutable files, such as the tables of a database. The snapshot
// keeps those files in a subdirectory, and lists each as a sharedFile. The functions here build that list, check the files
// against it, and copy them to and from a transfer. fsm.go takes such snapshots, and snapshots_send.go sends them.

// Checkpointer is an FSM that may keep most of its state in files. A snapshot on a disk then shares those files, and costs what
// has changed since the last.
//
// Between two restores, a name and a size stand for the same bytes. The FSM finds damage in the files *.sst when it reads them, so
// a start checks only their sizes, unless Config.CheckTables is set.
type Checkpointer interface {
	// Checkpoints says whether Checkpoint is to be called in place of Snapshot. It is asked after each batch.
	Checkpoints() bool
	// Checkpoint is like Snapshot.
	Checkpoint() (Checkpoint, error)
	// RestoreCheckpoint is like Restore. It does not change dir, and does not need it afterwards.
	RestoreCheckpoint(r io.Reader, on disk.FS, dir string) error
}

// Checkpoint is a capture whose Write leaves out what its files have.
type Checkpoint interface {
	Capture
	// MoveFiles makes a directory on Config.FS, with files that are durable and never change.
	MoveFiles(dir string) error
}

// filesDir is the directory of those files in a snapshot.
const filesDir = "files"

// sharedFile describes a file that a snapshot shares with the FSM.
type sharedFile struct {
	Name string
	Size int64
	Sum  uint64 // XXH3
	// Omitted says that a transfer lacks its bytes, because the replica has fetched them before. It is never stored.
	Omitted bool `json:",omitempty"`
}

func sizeOf(files []sharedFile) (n int64) {
	for _, f := range files {
		n += f.Size
	}
	return n
}

// describe lists the files of a directory, sorted by name. It computes checksums only for the files that known lacks.
func describe(on disk.FS, dir string, known []sharedFile) (all []sharedFile, _ error) {
	names, err := on.List(dir)
	if err != nil {
		return nil, err
	}

	slices.Sort(names)
	for _, name := range names {
		info, err := on.Stat(on.PathJoin(dir, name))
		if err != nil {
			return nil, err
		}

		f := sharedFile{Name: name, Size: info.Size()}
		at, found := slices.BinarySearchFunc(known, name, func(f sharedFile, name string) int { return strings.Compare(f.Name, name) })
		if found && known[at].Size == f.Size {
			f = known[at]
		} else {
			f.Sum, err = copyFile(io.Discard, on, on.PathJoin(dir, name))
			if err != nil {
				return nil, err
			}
		}

		all = append(all, f)
	}

	return all, nil
}

// copyFile returns the checksum of what it has copied.
func copyFile(w io.Writer, on disk.FS, path string) (uint64, error) {
	f, err := on.Open(path)
	if err != nil {
		return 0, err
	}

	sum := xxh3.New()
	_, err = io.Copy(io.MultiWriter(sum, w), f)
	return sum.Sum64(), errors.Join(err, f.Close())
}

func (f sharedFile) differs() error {
	return fmt.Errorf("the file %s of a snapshot is not what was written", f.Name)
}

// send copies the file, and fails if it is damaged.
func (f sharedFile) send(w io.Writer, on disk.FS, dir string) error {
	sum, err := copyFile(w, on, on.PathJoin(dir, f.Name))
	if err == nil && sum != f.Sum {
		return f.differs()
	}
	return err
}

// check says what is wrong with the file. Unless thorough is set, it compares only the size of a table (*.sst), because the
// FSM notices damage there when it reads it.
func (f sharedFile) check(on disk.FS, dir string, thorough bool) error {
	if thorough || !strings.HasSuffix(f.Name, ".sst") {
		return f.send(io.Discard, on, dir)
	}

	info, err := on.Stat(on.PathJoin(dir, f.Name))
	if err == nil && info.Size() != f.Size {
		return f.differs()
	}

	return err
}

// receive creates the file in dir from the next bytes of r. An omitted file is linked from an earlier transfer: see
// resume.go.
func (f sharedFile) receive(r io.Reader, s *diskSnapshots, dir string) error {
	if !filepath.IsLocal(f.Name) || filepath.Base(f.Name) != f.Name {
		return fmt.Errorf("a snapshot names the file %q", f.Name)
	}

	path, fetched := s.on.PathJoin(dir, f.Name), s.path(fetchedDir, f.content())
	if f.Omitted {
		return s.on.Link(fetched, path)
	}

	out, err := s.on.Create(path, disk.Category)
	if err != nil {
		return err
	}

	sum := xxh3.New()
	_, err = io.CopyN(io.MultiWriter(sum, out), r, f.Size)
	if err == nil {
		err = out.Sync()
	}
	if err == nil && sum.Sum64() != f.Sum {
		err = f.differs()
	}

	err = errors.Join(err, out.Close())
	if err == nil {
		_ = s.on.Link(path, fetched) // or else another transfer brings it again
	}

	return err
}

// Between replicas, a snapshot with files is filesMagic, the length of their list as a varint, that list as JSON, the bytes of
// each file, and then what a snapshot without files has.
const filesMagic = "mraft\x02"

func filesHead(files []sharedFile) []byte {
	list, _ := json.Marshal(files) // numbers and texts
	return append(binary.AppendUvarint([]byte(filesMagic), uint64(len(list))), list...)
}

// sentSize is how many bytes some files add to a transfer.
func sentSize(files []sharedFile) int64 {
	return int64(len(filesHead(files))) + sizeOf(slices.DeleteFunc(slices.Clone(files), func(f sharedFile) bool { return f.Omitted }))
}

// receiveFiles reads the files that a snapshot begins with, if any, into a new directory. It leaves r at the rest of the
// snapshot. Each complete file is also linked into fetchedDir, under its size and checksum, so that the leader can omit it
// if this transfer breaks (resume.go).
func (s *diskSnapshots) receiveFiles(r *bufio.Reader, dir string) (files []sharedFile, _ error) {
	if magic, _ := r.Peek(len(filesMagic)); string(magic) != filesMagic { // the next read returns the error again
		return nil, nil
	}

	_, _ = r.Discard(len(filesMagic))
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}

	list := make([]byte, min(size, aboutLimit))
	if _, err := io.ReadFull(r, list); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(list, &files); err != nil {
		return nil, err
	}
	if err := errors.Join(s.on.MkdirAll(dir, 0o755), s.keepFetched(files)); err != nil {
		return nil, err
	}

	for i, f := range files {
		if err := f.receive(r, s, dir); err != nil {
			return nil, err
		}
		files[i].Omitted = false
	}

	return files, disk.SyncDir(s.on, dir)
}
