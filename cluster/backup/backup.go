package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The manifest, the Writer, and the records of variables. A backup is complete only once its manifest exists: Finish renames it
// into place after all files are synced, and Discard removes it first. chain.go reads backups.

// Format is the newest backup format that this build writes and reads.
const Format = 3

// A backup without stored files has one of these formats, which earlier releases read too.
const formatFull, formatIncremental = 1, 2

// The files of a backup.
const (
	Ledger       = "ledger"
	Variables    = "variables"
	Streams      = "streams"
	manifestFile = "backup.json"
)

// Manifest describes a backup.
type Manifest struct {
	Format  int       `json:"format"`
	Cluster string    `json:"cluster"` // the id of the cluster that the backup was taken from
	Taken   time.Time `json:"taken"`
	// Position is a position in the ledger: the backup has every transaction up to it, and none after it.
	Position uint64   `json:"position"`
	Silos    []string `json:"silos"`             // the addresses of the silos that took part
	Missing  []string `json:"missing,omitempty"` // silos that were dead: the backup lacks the writes to variables that only they had
	// Files describes the files by name. For an incremental backup, Files and Streams describe the files as a restore creates
	// them.
	Files map[string]File `json:"files"`
	// Streams is the file with events, or zero. It is not among Files, so that earlier releases can restore the rest.
	Streams File `json:"streams,omitzero"`
	// Base is zero, unless the backup is incremental. Changes then describes the delta of each file in the backup's own
	// directory, by name.
	Base    Base            `json:"base,omitzero"`
	Changes map[string]File `json:"changes,omitempty"`
	// Stored describes the files of package grains/files. It is nil if the cluster has never had one.
	Stored *Stored `json:"stored,omitempty"`
}

// Incremental reports whether the backup has only what has changed since its Base.
func (m *Manifest) Incremental() bool { return m.Base != Base{} }

func (m *Manifest) names() []string {
	if m.HasStreams() {
		return []string{Ledger, Variables, Streams}
	}
	return []string{Ledger, Variables}
}

func (m *Manifest) file(name string) File {
	if name == Streams {
		return m.Streams
	}
	return m.Files[name]
}

// HasStreams reports whether the backup holds the contents of the silos' own event log.
func (m *Manifest) HasStreams() bool { return m.Streams != File{} }

// File is the size and the hash of a file.
type File struct {
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Damaged is the error for a directory that does not hold a complete, intact backup.
type Damaged struct {
	Dir, File, Reason string
}

func (e *Damaged) Error() string {
	return fmt.Sprintf("%s is not a complete backup: %s: %s: take another one", e.Dir, e.File, e.Reason)
}

// Writer writes a backup.
type Writer struct {
	dir            string
	base           *Chain // nil for a full backup
	files, changes map[string]File
}

// Create creates the directory of a new backup. If the directory exists, it must be empty.
func Create(dir string) (*Writer, error) { return CreateOn(dir, nil) }

// CreateOn is Create for a backup that stores only what differs from a base, unless base is nil.
func CreateOn(dir string, base *Chain) (*Writer, error) {
	if err := makeEmptyDir(dir); err != nil {
		return nil, err
	}
	return &Writer{dir, base, map[string]File{}, map[string]File{}}, nil
}

// makeEmptyDir creates a directory, or checks that the existing directory is empty.
func makeEmptyDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil { // private, because it holds all of the cluster's data
		return err
	}
	return CheckVacant(dir)
}

// CheckVacant returns an [ErrNotEmpty] if a directory exists and has contents.
func CheckVacant(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}

	if err == nil && slices.ContainsFunc(entries, isContent) {
		err = fmt.Errorf("%s %w: name a new directory", dir, ErrNotEmpty)
	}

	return err
}

// ErrNotEmpty means that a backup or a restore was given a directory with contents. Its text follows the directory's path.
var ErrNotEmpty = errors.New("is not empty")

// isContent reports false for the directories that file systems put into the root of a new volume: ext4, NetApp and ZFS.
func isContent(e os.DirEntry) bool {
	return !e.IsDir() || !slices.Contains([]string{"lost+found", ".snapshot", ".zfs"}, e.Name())
}

// Write stores the bytes that fill writes as one file of the backup, durably. An incremental backup stores only their
// differences from the base.
func (w *Writer) Write(name string, fill func(io.Writer) error) (err error) {
	if w.base == nil {
		w.files[name], err = w.store(name, fill)
		return err
	}

	sum := &hashingWriter{hash: sha256.New()}

	// The new file goes to a differ (changes.go), which writes its changes against the base's file. The manifest gets two
	// hashes: that of the changes, and that of the whole new file.
	w.changes[name], err = w.store(name+changesSuffix, func(dest io.Writer) error {
		return w.base.read(name, func(base io.Reader) error {
			d := &differ{splitter: splitter{name: name}, base: newCursor(name, base), dest: dest}
			if err := fill(io.MultiWriter(d, sum)); err != nil {
				return err
			}
			return d.finish()
		})
	})
	if err == nil {
		w.files[name] = sum.file()
	}

	return err
}

func (w *Writer) store(name string, fill func(io.Writer) error) (File, error) {
	sum := &hashingWriter{hash: sha256.New()}
	err := w.create(name, func(dest io.Writer) error {
		b := bufio.NewWriterSize(io.MultiWriter(dest, sum), 1<<20)
		if err := fill(b); err != nil {
			return err
		}
		return b.Flush()
	})
	if err != nil {
		return File{}, err
	}

	return sum.file(), nil
}

// create writes a new file, durably.
func (w *Writer) create(name string, fill func(io.Writer) error) error {
	f, err := os.OpenFile(filepath.Join(w.dir, name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	err = fill(f)
	if err == nil {
		err = f.Sync()
	}

	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", f.Name(), err)
	}

	return nil
}

// describe completes a manifest with what was written so far.
func (w *Writer) describe(m Manifest) (Manifest, error) {
	// The backup gets the lowest format that can describe it, so that earlier releases read as many backups as possible.
	m.Format = formatFull
	m.Files = maps.Clone(w.files)
	m.Streams = w.files[Streams]
	delete(m.Files, Streams)
	m.Base = (Base{})
	m.Changes = nil
	if w.base != nil {
		base, err := w.base.baseOf(w.dir)
		if err != nil {
			return m, err
		}

		m.Format = formatIncremental
		m.Base = base
		m.Changes = w.changes
	}

	if m.Stored != nil {
		m.Format = Format
	}

	return m, nil
}

// Finish writes the manifest, which completes the backup.
func (w *Writer) Finish(m Manifest) error {
	m, err := w.describe(m)
	if err != nil {
		return err
	}

	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}

	if _, err := w.store(manifestFile+".new", func(dest io.Writer) error {
		_, err := dest.Write(append(b, '\n'))
		return err
	}); err != nil {
		return err
	}

	if err := os.Rename(filepath.Join(w.dir, manifestFile+".new"), filepath.Join(w.dir, manifestFile)); err != nil {
		return err
	}

	return syncDir(w.dir)
}

func syncDir(dir string) error { return osfile.SyncDir(dir) }

// hashingWriter counts and hashes what is written to it.
type hashingWriter struct {
	hash hash.Hash
	size int64
}

func (s *hashingWriter) Write(b []byte) (int, error) {
	s.size += int64(len(b))
	return s.hash.Write(b)
}

func (s *hashingWriter) file() File { return File{s.size, hex.EncodeToString(s.hash.Sum(nil))} }

// Read reads the manifest of a backup. It does not look at the files, see Verify. An error that matches fs.ErrNotExist means that
// there is no backup, or that it was not finished.
func Read(dir string) (*Manifest, error) {
	b, err := os.ReadFile(filepath.Join(dir, manifestFile))
	if err != nil {
		return nil, fmt.Errorf("%s holds no backup, or one that was not finished: %w", dir, err)
	}

	m := &Manifest{}
	switch err := json.Unmarshal(b, m); {
	case err != nil:
		return nil, &Damaged{dir, manifestFile, err.Error()}
	case m.Format > Format:
		return nil, fmt.Errorf("%s is a backup of format %d, and this build reads formats up to %d: use the build that took it, or a later one",
			dir, m.Format, Format)
	case m.Files[Ledger].SHA256 == "" || m.Files[Variables].SHA256 == "":
		return nil, &Damaged{dir, manifestFile, "it does not list the files"}
	}

	return m, nil
}

// Verify reads and checks a whole backup, and returns its manifest. It returns the same errors as Open.
func Verify(dir string) (*Manifest, error) {
	c, err := Open(dir)
	if err != nil {
		return nil, err
	}
	return c.Manifest, nil
}

// restoreDir is the folder of a data directory that holds the backup from which its silo will bootstrap a cluster.
const restoreDir = "restore"

// Pending returns the directory in which a data directory has a backup that was not restored yet.
func Pending(dataDir string) string { return filepath.Join(dataDir, restoreDir) }

// Prepare creates a new data directory, whose silo bootstraps a new cluster from a backup when it is started. The directory gets
// a full backup, also from an incremental one. Errors are those of Verify.
func Prepare(dir, dataDir string) (*Manifest, error) {
	if err := makeEmptyDir(dataDir); err != nil {
		return nil, err
	}

	pendingDir := Pending(dataDir)
	if err := os.Mkdir(pendingDir, 0o700); err != nil {
		return nil, err
	}

	w := &Writer{dir: pendingDir, files: map[string]File{}}
	c, err := resolve(dir)
	if err == nil {
		err = c.copyEach(w.Write)
	}
	if err == nil {
		err = w.copyFiles(c)
	}
	if err == nil {
		err = w.Finish(*c.Manifest)
	}

	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(pendingDir))
	}

	return c.Manifest, syncDir(dataDir)
}

// CreatePending returns a Writer for the pending backup of a data directory, whose folder exists and has no manifest. It removes
// what an earlier attempt has written, and leaves everything else there.
func CreatePending(dataDir string) (*Writer, error) {
	dir := Pending(dataDir)
	for _, name := range []string{Ledger, Variables, filesDir, manifestFile + ".new"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}

	return &Writer{dir: dir, files: map[string]File{}}, nil
}

// Discard removes the backup that Prepare has put into a data directory.
func Discard(dataDir string) error {
	dir := Pending(dataDir)

	// Remove the manifest first: without it there is nothing to restore.
	if err := os.Remove(filepath.Join(dir, manifestFile)); err != nil {
		return err
	}

	return errors.Join(syncDir(dir), os.RemoveAll(dir))
}

// AppendRecord appends a variable's state, or a part of it: the kind, the key and the state, each with a length prefix.
func AppendRecord(b []byte, id wire.ID, state []byte) []byte {
	b = append(appendName(b, id), binary.AppendUvarint(nil, uint64(len(state)))...)
	return append(b, state...)
}

func appendName(b []byte, id wire.ID) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(id.Kind()))), id.Kind()...)
	return append(binary.AppendUvarint(b, uint64(len(id.Key()))), id.Key()...)
}

// Record is what AppendRecord has written: a variable, and its state or a part of its state.
type Record struct {
	ID    wire.ID
	State []byte
}

// Before reports whether the record's variable comes before another's in the order in which silos store them.
func (r *Record) Before(o *Record) bool {
	return bytes.Compare(appendName(nil, r.ID), appendName(nil, o.ID)) < 0
}

// ReadRecord reads one record. It returns io.EOF after the last. Memory use grows with the bytes actually read, not with the
// length that a record claims.
func ReadRecord(r *bufio.Reader) (*Record, error) {
	var parts [3][]byte
	for i := range parts {
		n, err := binary.ReadUvarint(r)
		if err != nil {
			if i > 0 && errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}

		if n > math.MaxInt64 {
			return nil, errors.New("a record of a variable that is too long")
		}

		var b bytes.Buffer
		if _, err := io.CopyN(&b, r, int64(n)); errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}

		parts[i] = b.Bytes()
	}

	return &Record{wire.NewID(string(parts[0]), string(parts[1])), parts[2]}, nil
}
