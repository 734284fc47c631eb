package consensus

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc64"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// diskSnapshots is raft's snapshot store on a disk. Each snapshot is a directory <term>-<index>-<time> with state.bin, meta.json
// and perhaps the files of a Checkpoint. A diskSink writes it under a temporary name, renames it when it is durable, and then
// removes old snapshots. When a group opens, check makes sure that the snapshots and the log together give a complete state.
// snapshots_send.go reads a snapshot for another replica.

// snapshotsKept is how many snapshots stay on disk: the newest, and the one
// before it in case the newest cannot be read.
const snapshotsKept = 2

const (
	snapshotDir         = "snapshots"
	stateFile           = "state.bin"
	snapshotMetaFile    = "meta.json"
	maxSnapshotMetaSize = 16 << 20
	tmpSuffix           = ".tmp"
)

var crcTable = crc64.MakeTable(crc64.ECMA)

// diskSnapshots keeps snapshots in the same directories and format as raft's own store, which release 0.1 uses. In addition it
// verifies each snapshot's metadata, skips damaged snapshots, and removes unfinished ones.
type diskSnapshots struct {
	fsys disk.FS
	dir  string
	log  *slog.Logger
	// watermarks record how much of each log file is durable. One more watermark is for the newest
	// snapshot (see newestWatermark). If the field is nil, nothing is recorded.
	watermarks *disk.Marks
	// onDamage is called when sending a snapshot to another replica (a transfer) reveals damage in the files of a Checkpoint,
	// which the FSM shares. It is set before raft runs.
	onDamage func(error)
	// checkTables is Config.CheckTables while the snapshot store is being opened, and false afterwards.
	checkTables bool
	// receivingIndex is the index of the last snapshot that another replica has begun to send.
	receivingIndex atomic.Uint64

	mu           sync.Mutex
	checkResults map[string]error // by snapshot id, the result of verifying it since the snapshot store was opened; nil if it is intact
	// The remaining fields concern only snapshots with files.
	readers     map[*snapshotReader]time.Time // open readers, and when each last read
	retainUntil map[uint64]time.Time          // by the index of a snapshot that was sent: how long the log after it is retained
	removing    string                        // the last snapshot that reap has begun to remove
}

// snapshotMeta is the metadata of a snapshot, which snapshotMetaFile holds.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte // the checksum of the state
	Sum uint64 `json:",omitempty"` // the checksum of the other fields; release 0.1 does not write it
	// Files are the files of a Checkpoint, sorted by name.
	Files []sharedFile `json:",omitempty"`
}

func (a snapshotMeta) sum() uint64 {
	a.Sum = 0
	b, _ := json.Marshal(a) // cannot fail: only numbers, strings and bytes
	return xxh3.Hash(b) | 1 // never 0, which means no checksum
}

func openSnapshots(fsys disk.FS, dir string, log *slog.Logger) (*diskSnapshots, error) {
	s := &diskSnapshots{fsys: fsys, dir: fsys.PathJoin(dir, snapshotDir), log: log, checkResults: map[string]error{}}
	s.readers = map[*snapshotReader]time.Time{}
	s.retainUntil = map[uint64]time.Time{}

	if err := disk.MakeDir(fsys, s.dir); err != nil {
		return nil, err
	}

	names, err := fsys.List(s.dir)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		if strings.HasSuffix(name, tmpSuffix) {
			if err := fsys.RemoveAll(s.path(name)); err != nil {
				return nil, err
			}
		}
	}

	return s, nil
}

func (s *diskSnapshots) path(elements ...string) string {
	return s.fsys.PathJoin(append([]string{s.dir}, elements...)...)
}

// loadMeta reads and verifies the metadata of a snapshot.
func (s *diskSnapshots) loadMeta(id string) (*snapshotMeta, error) {
	b, err := disk.Read(s.fsys, s.path(id, snapshotMetaFile), maxSnapshotMetaSize)
	if err != nil {
		return nil, err
	}

	meta := &snapshotMeta{}
	if err := json.Unmarshal(b, meta); err != nil {
		return nil, fmt.Errorf("%s of snapshot %s: %w", snapshotMetaFile, id, err)
	}

	nameMatches := strings.HasPrefix(id, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) && meta.ID == id
	if !nameMatches || meta.Version != 1 || meta.Sum != 0 && meta.Sum != meta.sum() {
		return nil, fmt.Errorf("%s of snapshot %s is not what was written", snapshotMetaFile, id)
	}

	return meta, nil
}

// ids returns the names of all snapshots, damaged ones too, the newest first.
func (s *diskSnapshots) ids() ([]string, error) {
	names, err := s.fsys.List(s.dir)
	if err != nil {
		return nil, err
	}

	names = slices.DeleteFunc(names, func(name string) bool {
		_, _, ok := parseSnapshotName(name)
		return !ok
	})

	slices.SortFunc(names, func(a, b string) int {
		termA, indexA, _ := parseSnapshotName(a)
		termB, indexB, _ := parseSnapshotName(b)
		return cmp.Or(cmp.Compare(termB, termA), cmp.Compare(indexB, indexA), strings.Compare(b, a))
	})

	return names, nil
}

// parseSnapshotName returns the term and the index up to which a snapshot reaches, from its name.
func parseSnapshotName(name string) (term, index uint64, ok bool) {
	var millis int64
	n, err := fmt.Sscanf(name, "%d-%d-%d", &term, &index, &millis)
	return term, index, err == nil && n == 3 && !strings.HasSuffix(name, tmpSuffix)
}

// List implements raft.SnapshotStore. It omits snapshots that are known to be damaged.
func (s *diskSnapshots) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.ids()
	if err != nil {
		return nil, err
	}

	var out []*raft.SnapshotMeta
	for _, name := range names {
		s.mu.Lock()
		damage := s.checkResults[name]
		s.mu.Unlock()

		if damage != nil {
			continue
		}

		meta, err := s.loadMeta(name)
		// A disk failure does not mean that the snapshot is damaged.
		if isDiskFailure(err) { // for example, too many open files. A snapshot that is recorded as damaged would be removed
			return nil, fmt.Errorf("reading about snapshot %s: %w", name, err)
		}

		if err != nil {
			s.recordCheck(name, err)
			continue
		}

		out = append(out, &meta.SnapshotMeta)
		if len(out) == snapshotsKept {
			break
		}
	}

	return out, nil
}

// recordCheck records the result of checking a snapshot. List leaves out a damaged one, and reap removes it.
func (s *diskSnapshots) recordCheck(id string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if _, known := s.checkResults[id]; !known && err != nil {
		s.log.Error("a snapshot of the log is damaged", "snapshot", s.path(id), "error", err)
	}

	s.checkResults[id] = err
}

// Open implements raft.SnapshotStore. It verifies the state before it returns a reader, so that a damaged state replaces
// nothing. The first Open after check skips that, because check has just verified it.
func (s *diskSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	stored, err := s.loadMeta(id)
	if err == nil {
		s.mu.Lock()
		damage, checked := s.checkResults[id]
		if damage == nil {
			delete(s.checkResults, id)
		}
		s.mu.Unlock()

		err = damage
		if !checked {
			err = s.verify(stored)
		}
	}

	if err != nil {
		if !isDiskFailure(err) {
			s.recordCheck(id, err)
		}
		return nil, nil, err
	}

	f, err := s.fsys.Open(s.path(id, stateFile))
	if err != nil {
		return nil, nil, err
	}

	r := &snapshotReader{store: s, meta: stored, state: f, opened: time.Now()}
	meta := stored.SnapshotMeta
	if len(stored.Files) > 0 {
		if err := s.pin(r); err != nil {
			return nil, nil, errors.Join(err, r.Close())
		}
		meta.Size += transferSize(stored.Files)
	}

	return &meta, r, nil
}

// verify reads a snapshot's state and checks its files. It returns an error if they are damaged.
func (s *diskSnapshots) verify(meta *snapshotMeta) error {
	for _, f := range meta.Files {
		if err := f.check(s.fsys, s.path(meta.ID, filesDir), s.checkTables); err != nil {
			return err
		}
	}

	f, err := s.fsys.Open(s.path(meta.ID, stateFile))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	sum := crc64.New(crcTable)
	n, err := io.Copy(sum, f)
	if err == nil && (n != meta.Size || !slices.Equal(sum.Sum(nil), meta.CRC)) {
		err = fmt.Errorf("%s of snapshot %s is not what was written", stateFile, meta.ID)
	}

	return err
}

// check makes sure that the replica can rebuild its state from a log with the entries first to last. It needs an intact snapshot,
// or else the log from index 1. From there the log must reach at least as far as the newest snapshot did.
func (s *diskSnapshots) check(first, last uint64) error {
	names, err := s.ids()
	var newest uint64
	if len(names) > 0 {
		_, newest, _ = parseSnapshotName(names[0])
	}

	switch {
	case err != nil:
		return err
	// The watermark remembers the newest snapshot that was ever stored, so it shows that one is lost.
	case max(newest, last) < s.watermarkIndex():
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("the snapshot up to entry %d is missing, and the log does not make up for it", s.watermarkIndex())}
	case len(names) > 0 && first > newest+1:
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("the log begins with entry %d, and the newest snapshot ends with entry %d", first, newest)}
	case len(names) == 0 && first > 1:
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("the log begins with entry %d, and there is no snapshot of what was before", first)}
	case len(names) == 0:
		return nil
	}

	// Look for the newest snapshot that is intact.
	var damage error
	for _, name := range names {
		meta, err := s.loadMeta(name)
		if err == nil {
			err = s.verify(meta)
		}

		s.recordCheck(name, err)
		if err != nil {
			if isDiskFailure(err) {
				return err // the disk may work again later
			}
			damage = errors.Join(damage, err)
			continue
		}

		// An older snapshot is usable only if the log leads from it to the end of the newest, damaged one.
		if damage != nil && (last < newest || first > meta.Index+1) {
			break
		}

		return nil
	}

	if damage != nil && first == 1 && last >= newest { // no snapshot is usable, but the log has everything
		return nil
	}

	return &Damaged{Dir: s.dir, Cause: damage}
}

// newestWatermark is the name of the watermark whose End is the last entry of the newest snapshot. A snapshot that came from the
// leader may be the replica's only copy of entries that it has acknowledged.
const newestWatermark = "snapshot"

func (s *diskSnapshots) watermarkIndex() uint64 {
	if s.watermarks == nil {
		return 0
	}
	return uint64(s.watermarks.Of(newestWatermark).End)
}

// setWatermark records that the snapshot up to index is durable.
func (s *diskSnapshots) setWatermark(index uint64) {
	if s.watermarks != nil {
		s.watermarks.Drop(newestWatermark) // Marks.Set syncs only the first watermark of a name
		s.watermarks.Set(newestWatermark, disk.Mark{End: int64(index)})
	}
}

// compactionLimit returns the last index that may be deleted from the log: that of the older kept snapshot, or less if a transfer needs
// more. It is 0 until there are two snapshots.
func (s *diskSnapshots) compactionLimit() uint64 {
	if all, err := s.List(); err == nil && len(all) == snapshotsKept {
		return s.limitForTransfers(all[len(all)-1].Index)
	}
	return 0
}

// Create implements raft.SnapshotStore.
func (s *diskSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	id := fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli())
	sink := &diskSink{store: s, dir: s.path(id + tmpSuffix), sum: crc64.New(crcTable), meta: snapshotMeta{SnapshotMeta: raft.SnapshotMeta{
		Version: version, ID: id, Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}}
	err := s.fsys.MkdirAll(sink.dir, 0o755)
	if err == nil {
		sink.file, err = s.fsys.Create(s.fsys.PathJoin(sink.dir, stateFile), disk.Category)
	}

	if err != nil {
		return nil, errors.Join(fmt.Errorf("beginning snapshot %s: %w", id, err), s.fsys.RemoveAll(sink.dir))
	}

	sink.buffer = bufio.NewWriterSize(sink.file, 1<<16)
	return sink, nil
}

// diskSink is a snapshot that is being written.
type diskSink struct {
	store    *diskSnapshots
	dir      string
	meta     snapshotMeta
	file     disk.File
	buffer   *bufio.Writer
	sum      hash.Hash64
	finished bool
}

func (s *diskSink) ID() string { return s.meta.ID }

func (s *diskSink) filesDir() string { return s.store.fsys.PathJoin(s.dir, filesDir) }

// addCheckpoint moves the files of a checkpoint into the snapshot. known lists the files of the previous checkpoint, and is
// updated.
func (s *diskSink) addCheckpoint(c Checkpoint, known *[]sharedFile) (err error) {
	if err := c.MoveFiles(s.filesDir()); err != nil {
		return err
	}

	s.meta.Files, err = listSharedFiles(s.store.fsys, s.filesDir(), *known)
	if err == nil {
		*known = s.meta.Files
	}

	return err
}

func (s *diskSink) Write(b []byte) (int, error) {
	_, _ = s.sum.Write(b)
	s.meta.Size += int64(len(b))
	return s.buffer.Write(b)
}

// Close makes the snapshot durable and visible, and removes those that are no longer needed.
func (s *diskSink) Close() error {
	if s.finished {
		return nil
	}

	s.finished = true
	err := s.buffer.Flush()
	if err == nil {
		err = s.file.Sync()
	}

	err = errors.Join(err, s.file.Close())
	if err == nil {
		err = s.finish()
	}

	if err != nil { // remove the partial snapshot, which would take up scarce disk space
		return errors.Join(fmt.Errorf("writing snapshot %s: %w", s.meta.ID, err), s.store.fsys.RemoveAll(s.dir))
	}

	s.store.setWatermark(s.meta.Index)

	// The files kept for resuming a transfer (snapshots_resume.go) are of no more use once a snapshot this new is stored.
	if receiving := s.store.receivingIndex.Load(); receiving > 0 && s.meta.Index >= receiving {
		_ = s.store.fsys.RemoveAll(s.store.path(fetchedDir)) // the next snapshot tries again, and a purge checks that it is gone
	}

	return s.store.reap()
}

func (s *diskSink) finish() error {
	s.meta.CRC = s.sum.Sum(nil)
	s.meta.Sum = s.meta.sum()
	b, err := json.Marshal(s.meta)
	if err == nil {
		err = disk.Replace(s.store.fsys, s.store.fsys.PathJoin(s.dir, snapshotMetaFile), append(b, '\n')) // and syncs the directory
	}
	if err == nil {
		err = s.store.fsys.Rename(s.dir, s.store.path(s.meta.ID))
	}
	if err == nil {
		err = disk.SyncDir(s.store.fsys, s.store.dir)
	}

	return err
}

// Cancel removes the snapshot, unless Close has completed it.
func (s *diskSink) Cancel() error {
	if s.finished {
		return nil
	}
	s.finished = true
	return errors.Join(s.file.Close(), s.store.fsys.RemoveAll(s.dir))
}

// reap removes all snapshots except the two newest intact ones. A snapshot with files stays while it is being read
// (beginRemoval).
func (s *diskSnapshots) reap() error {
	retained, err := s.List()
	if err != nil {
		return err
	}

	names, err := s.ids()
	for _, name := range names {
		if !slices.ContainsFunc(retained, func(m *raft.SnapshotMeta) bool { return m.ID == name }) && s.beginRemoval(name) {
			err = errors.Join(err, s.fsys.RemoveAll(s.path(name)))
		}
	}

	return err
}
