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

// This file handles snapshots whose state is mostly in immutable files, such as the sorted tables (*.sst) of a database. The
// snapshot keeps those files in a subdirectory, and lists each as a sharedFile. The functions here build that list, check the
// files against it, and copy them to and from a transfer, which is the stream that sends a snapshot to another replica. fsm.go
// takes such snapshots, and snapshots_send.go sends them.

// Checkpointer is an FSM that may keep most of its state in files. A snapshot on disk then shares those files with the FSM, so
// its cost depends only on what has changed since the previous snapshot.
//
// Between two restores, files with the same name and size must have the same contents. The FSM detects corruption in *.sst files
// when it reads them, so only their sizes are checked at startup, unless Config.CheckTables is set.
type Checkpointer interface {
	// Checkpoints reports whether Checkpoint is to be called in place of Snapshot. It is called after each batch.
	Checkpoints() bool
	// Checkpoint is like Snapshot.
	Checkpoint() (Checkpoint, error)
	// RestoreCheckpoint is like Restore. It does not change dir, and does not need it afterwards.
	RestoreCheckpoint(r io.Reader, fsys disk.FS, dir string) error
}

// Checkpoint is a Capture whose Write omits the state that is in its files.
type Checkpoint interface {
	Capture
	// MoveFiles creates dir on Config.FS, with the checkpoint's files in it. The files are durable and never change.
	MoveFiles(dir string) error
}

// filesDir is the subdirectory of a snapshot that holds the files of its checkpoint.
const filesDir = "files"

// sharedFile describes a file that a snapshot shares with the FSM.
type sharedFile struct {
	Name string
	Size int64
	Sum  uint64 // XXH3
	// Omitted is set if a transfer leaves out the file's contents, because the replica has already fetched them. It is never
	// stored.
	Omitted bool `json:",omitempty"`
}

func totalSize(files []sharedFile) (n int64) {
	for _, f := range files {
		n += f.Size
	}
	return n
}

// listSharedFiles lists the files of a directory, sorted by name. It computes checksums only for the files that are not in known.
func listSharedFiles(fsys disk.FS, dir string, known []sharedFile) (files []sharedFile, _ error) {
	names, err := fsys.List(dir)
	if err != nil {
		return nil, err
	}

	slices.Sort(names)
	for _, name := range names {
		info, err := fsys.Stat(fsys.PathJoin(dir, name))
		if err != nil {
			return nil, err
		}

		f := sharedFile{Name: name, Size: info.Size()}
		i, found := slices.BinarySearchFunc(known, name, func(f sharedFile, name string) int { return strings.Compare(f.Name, name) })
		if found && known[i].Size == f.Size {
			f = known[i]
		} else {
			f.Sum, err = copyFile(io.Discard, fsys, fsys.PathJoin(dir, name))
			if err != nil {
				return nil, err
			}
		}

		files = append(files, f)
	}

	return files, nil
}

// copyFile copies the file at path to w, and returns its checksum.
func copyFile(w io.Writer, fsys disk.FS, path string) (uint64, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return 0, err
	}

	sum := xxh3.New()
	_, err = io.Copy(io.MultiWriter(sum, w), f)
	return sum.Sum64(), errors.Join(err, f.Close())
}

func (f sharedFile) mismatchError() error {
	return fmt.Errorf("the file %s of a snapshot is not what was written", f.Name)
}

// send copies the file, and fails if it is damaged.
func (f sharedFile) send(w io.Writer, fsys disk.FS, dir string) error {
	sum, err := copyFile(w, fsys, fsys.PathJoin(dir, f.Name))
	if err == nil && sum != f.Sum {
		return f.mismatchError()
	}
	return err
}

// check returns an error if the file is damaged. Unless checkTables is set, it compares only the size of a table (*.sst), because
// the FSM detects corruption in a table when it reads it.
func (f sharedFile) check(fsys disk.FS, dir string, checkTables bool) error {
	if checkTables || !strings.HasSuffix(f.Name, ".sst") {
		return f.send(io.Discard, fsys, dir)
	}

	info, err := fsys.Stat(fsys.PathJoin(dir, f.Name))
	if err == nil && info.Size() != f.Size {
		return f.mismatchError()
	}

	return err
}

// receive creates the file in dir from the next bytes of r. An omitted file is linked from an earlier transfer: see
// snapshots_resume.go.
func (f sharedFile) receive(r io.Reader, s *diskSnapshots, dir string) error {
	if !filepath.IsLocal(f.Name) || filepath.Base(f.Name) != f.Name {
		return fmt.Errorf("a snapshot names the file %q", f.Name)
	}

	path, fetched := s.fsys.PathJoin(dir, f.Name), s.path(fetchedDir, f.contentKey())
	if f.Omitted {
		return s.fsys.Link(fetched, path)
	}

	out, err := s.fsys.Create(path, disk.Category)
	if err != nil {
		return err
	}

	sum := xxh3.New()
	_, err = io.CopyN(io.MultiWriter(sum, out), r, f.Size)
	if err == nil {
		err = out.Sync()
	}
	if err == nil && sum.Sum64() != f.Sum {
		err = f.mismatchError()
	}

	err = errors.Join(err, out.Close())
	if err == nil {
		_ = s.fsys.Link(path, fetched) // if this fails, a later transfer sends the file again
	}

	return err
}

// When a snapshot with files is sent to another replica, the stream consists of filesMagic, the length of the file list as a
// varint, the list as JSON, the contents of each file, and then the same data as for a snapshot without files.
const filesMagic = "mraft\x02"

func encodeFilesHeader(files []sharedFile) []byte {
	list, _ := json.Marshal(files) // cannot fail: only numbers and strings
	return append(binary.AppendUvarint([]byte(filesMagic), uint64(len(list))), list...)
}

// transferSize returns the number of bytes that files add to a transfer.
func transferSize(files []sharedFile) int64 {
	return int64(len(encodeFilesHeader(files))) + totalSize(slices.DeleteFunc(slices.Clone(files), func(f sharedFile) bool { return f.Omitted }))
}

// receiveFiles reads the files that a snapshot begins with, if any, into a new directory. It leaves r at the rest of the
// snapshot. Each complete file is also linked into fetchedDir, under its size and checksum, so that the leader can omit it if
// this transfer is interrupted (snapshots_resume.go).
func (s *diskSnapshots) receiveFiles(r *bufio.Reader, dir string) (files []sharedFile, _ error) {
	if magic, _ := r.Peek(len(filesMagic)); string(magic) != filesMagic { // the next read returns the error again
		return nil, nil
	}

	_, _ = r.Discard(len(filesMagic))
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}

	list := make([]byte, min(size, maxSnapshotMetaSize))
	if _, err := io.ReadFull(r, list); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(list, &files); err != nil {
		return nil, err
	}
	if err := errors.Join(s.fsys.MkdirAll(dir, 0o755), s.pruneFetched(files)); err != nil {
		return nil, err
	}

	for i, f := range files {
		if err := f.receive(r, s, dir); err != nil {
			return nil, err
		}
		files[i].Omitted = false
	}

	return files, disk.SyncDir(s.fsys, dir)
}
