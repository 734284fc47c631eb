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

// diskSnapshots is raft's snapshot store on a disk. Each snapshot is a directory <term>-<index>-<time> with state.bin,
// meta.json and perhaps the files of a Checkpoint. A diskSink writes it under a temporary name, renames it when it is
// durable, and then removes old snapshots. When a group opens, check makes sure that the snapshots and the log together give
// a whole state. snapshots_send.go reads a snapshot for another replica.

// snapshotsKept is how many snapshots stay on disk: the newest, and the one
// before it in case the newest cannot be read.
const snapshotsKept = 2

const (
	snapshotDir = "snapshots"
	stateFile   = "state.bin"
	aboutFile   = "meta.json"
	aboutLimit  = 16 << 20
	unfinished  = ".tmp"
)

var polynomial = crc64.MakeTable(crc64.ECMA)

// diskSnapshots keeps snapshots in the directories and the form of raft's own
// store, which the first release uses. In addition it checks what is said about a
// snapshot, leaves out those that are damaged, and removes what was not finished.
type diskSnapshots struct {
	on  disk.FS
	dir string
	log *slog.Logger
	// marks are those of the log, with one for the newest snapshot. Nil: nothing is noted.
	marks *disk.Marks
	// damaged is told when a transfer finds damage in a snapshot with files, which the FSM shares. It is set before raft
	// runs.
	damaged func(error)
	// thorough is Config.CheckTables, while the store is opened.
	thorough bool
	// fetching is the index of the last snapshot that another replica has begun to send.
	fetching atomic.Uint64

	mu     sync.Mutex
	judged map[string]error // by snapshot, the result of checking it since the store was opened; nil: it is whole
	// Of snapshots with files:
	reading   map[*snapshotReader]time.Time // open readers, and when each last read
	sent      map[uint64]time.Time          // by the index of a snapshot that was sent: until when the log after it is kept
	condemned string                        // the last snapshot that reap has begun to remove
}

// aboutSnapshot is the metadata of a snapshot, which aboutFile holds.
type aboutSnapshot struct {
	raft.SnapshotMeta
	CRC []byte // of the state
	Sum uint64 `json:",omitempty"` // of the rest; the first release knows none
	// Files are those of a Checkpoint, by name.
	Files []sharedFile `json:",omitempty"`
}

func (a aboutSnapshot) sum() uint64 {
	a.Sum = 0
	b, _ := json.Marshal(a) // numbers, texts and bytes
	return xxh3.Hash(b) | 1 // never 0, which means no checksum
}

func openSnapshots(on disk.FS, dir string, log *slog.Logger) (*diskSnapshots, error) {
	s := &diskSnapshots{on: on, dir: on.PathJoin(dir, snapshotDir), log: log, judged: map[string]error{}}
	s.reading = map[*snapshotReader]time.Time{}
	s.sent = map[uint64]time.Time{}

	if err := disk.MakeDir(on, s.dir); err != nil {
		return nil, err
	}

	names, err := on.List(s.dir)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		if strings.HasSuffix(name, unfinished) {
			if err := on.RemoveAll(s.path(name)); err != nil {
				return nil, err
			}
		}
	}

	return s, nil
}

func (s *diskSnapshots) path(elements ...string) string {
	return s.on.PathJoin(append([]string{s.dir}, elements...)...)
}

// about reads and verifies the metadata of a snapshot.
func (s *diskSnapshots) about(id string) (*aboutSnapshot, error) {
	b, err := disk.Read(s.on, s.path(id, aboutFile), aboutLimit)
	if err != nil {
		return nil, err
	}

	a := &aboutSnapshot{}
	if err := json.Unmarshal(b, a); err != nil {
		return nil, fmt.Errorf("%s of snapshot %s: %w", aboutFile, id, err)
	}

	named := strings.HasPrefix(id, fmt.Sprintf("%d-%d-", a.Term, a.Index)) && a.ID == id
	if !named || a.Version != 1 || a.Sum != 0 && a.Sum != a.sum() {
		return nil, fmt.Errorf("%s of snapshot %s is not what was written", aboutFile, id)
	}

	return a, nil
}

// ids returns the names of all snapshots, damaged ones too, the newest first.
func (s *diskSnapshots) ids() ([]string, error) {
	names, err := s.on.List(s.dir)
	if err != nil {
		return nil, err
	}

	names = slices.DeleteFunc(names, func(name string) bool {
		_, _, ok := snapshotAt(name)
		return !ok
	})

	slices.SortFunc(names, func(a, b string) int {
		termA, indexA, _ := snapshotAt(a)
		termB, indexB, _ := snapshotAt(b)
		return cmp.Or(cmp.Compare(termB, termA), cmp.Compare(indexB, indexA), strings.Compare(b, a))
	})

	return names, nil
}

// snapshotAt reads what a snapshot covers from its name.
func snapshotAt(name string) (term, index uint64, ok bool) {
	var at int64
	n, err := fmt.Sscanf(name, "%d-%d-%d", &term, &index, &at)
	return term, index, err == nil && n == 3 && !strings.HasSuffix(name, unfinished)
}

// List implements raft.SnapshotStore. It leaves out what is known to be damaged.
func (s *diskSnapshots) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.ids()
	if err != nil {
		return nil, err
	}

	var out []*raft.SnapshotMeta
	for _, name := range names {
		s.mu.Lock()
		damaged := s.judged[name]
		s.mu.Unlock()

		if damaged != nil {
			continue
		}

		a, err := s.about(name)
		// refused says that the disk has failed, which is no sign of damage.
		if refused(err) { // too many open files, say. A snapshot that is judged damaged would be removed
			return nil, fmt.Errorf("reading about snapshot %s: %w", name, err)
		}

		if err != nil {
			s.judge(name, err)
			continue
		}

		out = append(out, &a.SnapshotMeta)
		if len(out) == snapshotsKept {
			break
		}
	}

	return out, nil
}

// judge records the result of checking a snapshot. List leaves out a damaged one, and reap removes it.
func (s *diskSnapshots) judge(id string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if _, known := s.judged[id]; !known && err != nil {
		s.log.Error("a snapshot of the log is damaged", "snapshot", s.path(id), "error", err)
	}

	s.judged[id] = err
}

// Open implements raft.SnapshotStore. It verifies the state before it returns a reader, so that a damaged state replaces
// nothing. The first Open after check skips that, because check has just verified it.
func (s *diskSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	a, err := s.about(id)
	if err == nil {
		s.mu.Lock()
		damaged, read := s.judged[id]
		if damaged == nil {
			delete(s.judged, id)
		}
		s.mu.Unlock()

		err = damaged
		if !read {
			err = s.whole(a)
		}
	}

	if err != nil {
		if !refused(err) {
			s.judge(id, err)
		}
		return nil, nil, err
	}

	f, err := s.on.Open(s.path(id, stateFile))
	if err != nil {
		return nil, nil, err
	}

	r := &snapshotReader{of: s, about: a, state: f, opened: time.Now()}
	meta := a.SnapshotMeta
	if len(a.Files) > 0 {
		if err := s.hold(r); err != nil {
			return nil, nil, errors.Join(err, r.Close())
		}
		meta.Size += sentSize(a.Files)
	}

	return &meta, r, nil
}

// whole reads a state, and says what is wrong with it.
func (s *diskSnapshots) whole(a *aboutSnapshot) error {
	for _, f := range a.Files {
		if err := f.check(s.on, s.path(a.ID, filesDir), s.thorough); err != nil {
			return err
		}
	}

	f, err := s.on.Open(s.path(a.ID, stateFile))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	sum := crc64.New(polynomial)
	n, err := io.Copy(sum, f)
	if err == nil && (n != a.Size || !slices.Equal(sum.Sum(nil), a.CRC)) {
		err = fmt.Errorf("%s of snapshot %s is not what was written", stateFile, a.ID)
	}

	return err
}

// check makes sure that the replica can rebuild its state from a log with the entries first to last. It needs a whole
// snapshot, or else the log from index 1. From there the log must reach at least as far as the newest snapshot did.
func (s *diskSnapshots) check(first, last uint64) error {
	names, err := s.ids()
	var newest uint64
	if len(names) > 0 {
		_, newest, _ = snapshotAt(names[0])
	}

	switch {
	case err != nil:
		return err
	// The mark remembers the newest snapshot that was ever stored, so it shows that one is lost.
	case max(newest, last) < s.marked():
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("the snapshot up to entry %d is missing, and the log does not make up for it", s.marked())}
	case len(names) > 0 && first > newest+1:
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("the log begins with entry %d, and the newest snapshot ends with entry %d", first, newest)}
	case len(names) == 0 && first > 1:
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("the log begins with entry %d, and there is no snapshot of what was before", first)}
	case len(names) == 0:
		return nil
	}

	// Look for the newest snapshot that is whole.
	var damage error
	for _, name := range names {
		a, err := s.about(name)
		if err == nil {
			err = s.whole(a)
		}

		s.judge(name, err)
		if err != nil {
			if refused(err) {
				return err // the disk may work again later
			}
			damage = errors.Join(damage, err)
			continue
		}

		// An older snapshot will do only if the log leads from it to the end of the newest, damaged one.
		if damage != nil && (last < newest || first > a.Index+1) {
			break
		}

		return nil
	}

	if damage != nil && first == 1 && last >= newest { // no snapshot will do, but the log has everything
		return nil
	}

	return &Damaged{Dir: s.dir, Cause: damage}
}

// newestMark names the mark whose End is the last entry of the newest snapshot. One that came from the leader may be all that a
// replica has of the entries that it has acknowledged.
const newestMark = "snapshot"

func (s *diskSnapshots) marked() uint64 {
	if s.marks == nil {
		return 0
	}
	return uint64(s.marks.Of(newestMark).End)
}

// mark notes a snapshot that is durable.
func (s *diskSnapshots) mark(index uint64) {
	if s.marks != nil {
		s.marks.Drop(newestMark) // Marks.Set syncs only the first mark of a name
		s.marks.Set(newestMark, disk.Mark{End: int64(index)})
	}
}

// keep returns the last index that may be deleted from the log: that of the older kept snapshot, or less if a transfer needs
// more. It is 0 until there are two snapshots.
func (s *diskSnapshots) keep() uint64 {
	if all, err := s.List(); err == nil && len(all) == snapshotsKept {
		return s.needed(all[len(all)-1].Index)
	}
	return 0
}

// Create implements raft.SnapshotStore.
func (s *diskSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	id := fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli())
	sink := &diskSink{of: s, dir: s.path(id + unfinished), sum: crc64.New(polynomial), about: aboutSnapshot{SnapshotMeta: raft.SnapshotMeta{
		Version: version, ID: id, Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}}
	err := s.on.MkdirAll(sink.dir, 0o755)
	if err == nil {
		sink.file, err = s.on.Create(s.on.PathJoin(sink.dir, stateFile), disk.Category)
	}

	if err != nil {
		return nil, errors.Join(fmt.Errorf("beginning snapshot %s: %w", id, err), s.on.RemoveAll(sink.dir))
	}

	sink.buffer = bufio.NewWriterSize(sink.file, 1<<16)
	return sink, nil
}

// diskSink is a snapshot that is being written.
type diskSink struct {
	of     *diskSnapshots
	dir    string
	about  aboutSnapshot
	file   disk.File
	buffer *bufio.Writer
	sum    hash.Hash64
	ended  bool
}

func (s *diskSink) ID() string { return s.about.ID }

func (s *diskSink) filesDir() string { return s.of.on.PathJoin(s.dir, filesDir) }

// share takes the files of a checkpoint. Known are those of the one before it.
func (s *diskSink) share(c Checkpoint, known *[]sharedFile) (err error) {
	if err := c.MoveFiles(s.filesDir()); err != nil {
		return err
	}

	s.about.Files, err = describe(s.of.on, s.filesDir(), *known)
	if err == nil {
		*known = s.about.Files
	}

	return err
}

func (s *diskSink) Write(b []byte) (int, error) {
	_, _ = s.sum.Write(b)
	s.about.Size += int64(len(b))
	return s.buffer.Write(b)
}

// Close makes the snapshot durable and visible, and removes those that are no longer needed.
func (s *diskSink) Close() error {
	if s.ended {
		return nil
	}

	s.ended = true
	err := s.buffer.Flush()
	if err == nil {
		err = s.file.Sync()
	}

	err = errors.Join(err, s.file.Close())
	if err == nil {
		err = s.finish()
	}

	if err != nil { // what is left would take the room that is missing
		return errors.Join(fmt.Errorf("writing snapshot %s: %w", s.about.ID, err), s.of.on.RemoveAll(s.dir))
	}

	s.of.mark(s.about.Index)

	// The files kept for resuming a transfer (resume.go) are of no more use once a snapshot this new is stored.
	if sent := s.of.fetching.Load(); sent > 0 && s.about.Index >= sent {
		_ = s.of.on.RemoveAll(s.of.path(fetchedDir)) // the next snapshot tries again, and a purge checks that it is gone
	}

	return s.of.reap()
}

func (s *diskSink) finish() error {
	s.about.CRC = s.sum.Sum(nil)
	s.about.Sum = s.about.sum()
	b, err := json.Marshal(s.about)
	if err == nil {
		err = disk.Replace(s.of.on, s.of.on.PathJoin(s.dir, aboutFile), append(b, '\n')) // and syncs the directory
	}
	if err == nil {
		err = s.of.on.Rename(s.dir, s.of.path(s.about.ID))
	}
	if err == nil {
		err = disk.SyncDir(s.of.on, s.of.dir)
	}

	return err
}

// Cancel removes the snapshot, unless Close has completed it.
func (s *diskSink) Cancel() error {
	if s.ended {
		return nil
	}
	s.ended = true
	return errors.Join(s.file.Close(), s.of.on.RemoveAll(s.dir))
}

// reap removes all snapshots but the two newest that are whole. One with files stays while it is being read (condemn).
func (s *diskSnapshots) reap() error {
	kept, err := s.List()
	if err != nil {
		return err
	}

	names, err := s.ids()
	for _, name := range names {
		if !slices.ContainsFunc(kept, func(m *raft.SnapshotMeta) bool { return m.ID == name }) && s.condemn(name) {
			err = errors.Join(err, s.on.RemoveAll(s.path(name)))
		}
	}

	return err
}
