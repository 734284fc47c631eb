package consensus

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// machine adapts the caller's FSM to raft. Raft calls its Apply, StoreConfiguration, Snapshot and Restore from one
// goroutine, in the order of the log. Other goroutines read its progress, and wait for positions, under machine.mu. The
// first failure of the replica is kept here too: after it, nothing is applied any more.

// FSM is the state machine that a group replicates. Its methods are called
// from one goroutine, except for the function that Snapshot returns.
type FSM interface {
	// Apply applies one committed entry and returns the answer for its
	// proposer. It must be deterministic: no clock, no randomness, nothing from
	// outside. Position counts entries from 1 and is the same on every replica;
	// after a restart entries that were applied before are applied again, from
	// the newest snapshot on. The entry must not be modified; it may be kept.
	Apply(position uint64, entry []byte) (result []byte)

	// Snapshot captures the state as it is now and returns at once, because
	// nothing is applied meanwhile.
	Snapshot() (Capture, error)

	// Restore replaces the whole state by one that Snapshot wrote.
	Restore(r io.Reader) error
}

// Halter is an FSM that may be unable to apply an entry, for example because that takes a newer build. The replica then
// fails (see Config.Fatal). Its position does not advance, so no caller mistakes the outdated state for a current one.
type Halter interface {
	// Halted returns why the FSM has stopped applying entries, or nil. It is called after each batch and each restore.
	Halted() error
}

// Capture is a state as it was. Its methods run concurrently with later calls of
// Apply.
type Capture interface {
	// Write writes the state. It is called once, or never.
	Write(w io.Writer) error
	// Release is called once for each capture, written or not, and is the last
	// call.
	Release()
}

// Bytes is a capture that was encoded at once.
type Bytes []byte

// Write implements Capture.
func (b Bytes) Write(w io.Writer) error {
	_, err := w.Write(b)
	return err
}

// Release implements Capture.
func (Bytes) Release() {}

// outcome is what the state machine said to a batch.
type outcome struct {
	first   uint64 // position of the first entry; that of the last applied for an empty batch
	term    uint64 // raft's term of the batch
	index   uint64 // and its index
	results [][]byte
	err     error // the replica's failure; the batch was not applied here, or only in part
}

// logPoint is a point in the log, both as this package's position and as raft's index and term.
type logPoint struct {
	position uint64
	index    uint64 // of the last batch or configuration
	term     uint64 // of the last batch
}

// machine puts an FSM under raft: it unpacks batches, counts positions and
// wakes those who wait for one.
type machine struct {
	fsm   FSM
	due   *snapshotSchedule // counts the log since the last snapshot, and says when the next is due
	ahead *aheadLog         // nil in memory

	checkpointer Checkpointer  // fsm, if it is one and has a disk
	shared       *[]sharedFile // the files of the last checkpoint, taken or restored; nil if there was none since the last restore
	restores     atomic.Uint64

	// roster and snapshots are what configurations are told to and read from; nil
	// in tests of this type alone.
	roster    *roster
	snapshots *rosterSnapshots

	mu      sync.Mutex
	at      logPoint    // how far the log is applied
	failed  error       // the first reason not to go on
	tell    func(error) // is called once with failed, on a new goroutine
	waiters map[*waiter]struct{}

	// caughtUp is closed when the state covers what this replica's log held
	// when the group was opened.
	caughtUp chan struct{}
	started  bool     // startFrom has been called
	target   logPoint // index and term of the log's end at opening
	waiting  bool     // for this store to be a member, see Waiting
}

// waiter is somebody who waits for a position. done is closed under machine.mu.
type waiter struct {
	position uint64
	done     chan struct{}
}

func newMachine(fsm FSM) *machine {
	due := newSnapshotSchedule(tuning.Get().SnapshotAfter)
	return &machine{fsm: fsm, due: due, waiters: map[*waiter]struct{}{}, caughtUp: make(chan struct{})}
}

// follow makes the machine tell roster of configurations. Called before raft runs.
func (m *machine) follow(r *roster, snapshots *rosterSnapshots) {
	m.roster, m.snapshots, m.waiting = r, snapshots, !r.admitted()
}

// Apply implements raft.FSM. Raft sends it commands only, and those are batches.
func (m *machine) Apply(log *raft.Log) any {
	m.mu.Lock()
	at := m.at
	failed := m.failed
	m.mu.Unlock()

	if failed != nil {
		return outcome{err: failed}
	}

	// A leader may see its batch committed before its own copy is durable (ahead.go).
	if err := m.ahead.await(log.Index); err != nil {
		m.fail(err)
		return outcome{err: err}
	}

	var room [usualBatch][]byte
	entries, err := appendSplit(room[:0], log.Data)
	if err != nil {
		failed = &Corrupt{Cause: fmt.Errorf("log index %d: %w", log.Index, err)}
		m.fail(failed)
		return outcome{err: failed}
	}

	out := outcome{first: at.position, term: log.Term, index: log.Index}
	if len(entries) > 0 {
		out.first++
		out.results = make([][]byte, len(entries))
	}

	for i, entry := range entries {
		out.results[i] = m.fsm.Apply(out.first+uint64(i), entry)
	}

	if err := m.failIfHalted(); err != nil {
		return outcome{err: err}
	}

	m.advance(logPoint{position: at.position + uint64(len(entries)), index: log.Index, term: log.Term})
	if m.shared == nil && m.checkpoints() { // no checkpoint yet: force one, or a restart would replay all that the FSM's files already hold
		m.shared = new([]sharedFile)
		m.due.force()
	}

	m.due.add(len(log.Data))
	return out
}

// failIfHalted fails the replica if its FSM has halted, and returns the reason.
func (m *machine) failIfHalted() (err error) {
	if h, ok := m.fsm.(Halter); ok {
		err = h.Halted()
		if err != nil {
			m.fail(err)
		}
	}

	return err
}

func (m *machine) checkpoints() bool { return m.checkpointer != nil && m.checkpointer.Checkpoints() }

func (m *machine) advance(to logPoint) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.at = to
	for w := range m.waiters {
		if w.position <= to.position {
			close(w.done)
			delete(m.waiters, w)
		}
	}

	m.checkCaughtUp()
}

// startFrom tells where this replica's log ended when it was opened. Where it
// ended with a snapshot, raft has restored that already.
func (m *machine) startFrom(target logPoint, restored bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.started = true
	if !restored {
		m.target = target
	}

	m.checkCaughtUp()
}

// StoreConfiguration implements raft.ConfigurationStore. Raft calls it for
// configurations that are committed, between the batches, in the log's order.
func (m *machine) StoreConfiguration(index uint64, conf raft.Configuration) {
	m.configured(index, conf)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at.index = index
	m.checkCaughtUp()
}

// configured passes a committed configuration to the roster.
func (m *machine) configured(index uint64, conf raft.Configuration) {
	if m.roster == nil {
		return
	}

	if err := m.roster.commit(index, conf); err != nil {
		m.fail(fmt.Errorf("remembering the membership of version %d: %w", index, err))
	}

	if m.roster.admitted() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.waiting = false
	}
}

// checkCaughtUp closes caughtUp when the end of the log as it was at opening
// has been applied, or replaced: an entry of a later term was appended by a
// leader that held everything committed before. A store that joins has caught
// up once it has applied its own addition as well. Called under mu.
func (m *machine) checkCaughtUp() {
	if !m.started || m.waiting || m.at.index < m.target.index && m.at.term <= m.target.term {
		return
	}

	select {
	case <-m.caughtUp:
	default:
		close(m.caughtUp)
	}
}

// watch sets the function that is told when the replica cannot go on. It is also told of a failure that came before.
func (m *machine) watch(tell func(error)) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.tell = tell
	if m.failed != nil {
		go tell(m.failed)
	}
}

// fail stops the replica at its first failure: it notes err, reports it, and releases all waiters.
func (m *machine) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.failed != nil {
		return
	}

	m.failed = err
	if m.tell != nil {
		go m.tell(err)
	}

	for w := range m.waiters {
		close(w.done)
		delete(m.waiters, w)
	}
}

func (m *machine) applied() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.at.position
}

func (m *machine) failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failed
}

// wait returns when position has been applied, when the log turned out to be
// unreadable, or when ctx or closed ends.
func (m *machine) wait(ctx context.Context, position uint64, closed <-chan struct{}) error {
	w := &waiter{position: position, done: make(chan struct{})}
	m.mu.Lock()
	switch {
	case m.failed != nil:
		defer m.mu.Unlock()
		return m.failed
	case m.at.position >= position:
		m.mu.Unlock()
		return nil
	}
	m.waiters[w] = struct{}{}
	m.mu.Unlock()

	defer func() {
		m.mu.Lock()
		delete(m.waiters, w)
		m.mu.Unlock()
	}()

	select {
	case <-w.done:
		return m.failure()
	case <-ctx.Done():
		return fmt.Errorf("waiting for position %d, applied %d: %w", position, m.applied(), ctx.Err())
	case <-closed:
		return ErrClosed
	}
}

// A snapshot begins with snapshotMagic and a logPoint as three uvarints.
const snapshotMagic = "mraft\x01"

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	at := m.at
	failed := m.failed
	m.mu.Unlock()

	if failed != nil {
		return nil, failed // the log must stay for a version that can read it
	}

	// The newest snapshot already covers all that is applied.
	if m.snapshots != nil && at.index <= m.snapshots.base.get().index {
		return nil, raft.ErrNothingNewToSnapshot
	}

	c := &capture{at: at, due: m.due, covers: m.due.now()}
	var err error
	if m.checkpoints() {
		m.shared = cmp.Or(m.shared, new([]sharedFile))
		c.files, err = m.checkpointer.Checkpoint()
		c.state = c.files
		c.shared = m.shared
	} else {
		c.state, err = m.fsm.Snapshot()
	}

	if err != nil {
		return nil, fmt.Errorf("capturing state at position %d: %w", at.position, err)
	}

	return c, nil
}

// Restore implements raft.FSM.
func (m *machine) Restore(rc io.ReadCloser) error {
	defer func() { _ = rc.Close() }()

	whole := &counted{r: rc}
	r := bufio.NewReaderSize(whole, 1<<16)
	on, dir, files, err := filesOf(rc, whole, r)
	if err != nil {
		return fmt.Errorf("reading a snapshot's files: %w", err)
	}

	at, err := readMark(r)
	if err != nil {
		return fmt.Errorf("reading a snapshot's head: %w", err)
	}

	var shared *[]sharedFile
	if len(files) == 0 {
		err = m.fsm.Restore(r)
	} else if fsm, ok := m.fsm.(Checkpointer); ok {
		shared, err = &files, fsm.RestoreCheckpoint(r, on, dir)
	} else {
		err = errors.New("it has files, which this state machine does not take")
	}

	if err != nil {
		return fmt.Errorf("restoring the state of position %d: %w", at.position, err)
	}

	m.shared = shared
	m.restores.Add(1)

	// Raft does not call StoreConfiguration for the configuration that comes with a snapshot.
	if m.snapshots != nil {
		index, conf, err := m.snapshots.newest()
		if err != nil {
			return fmt.Errorf("reading the members of position %d: %w", at.position, err)
		}
		m.configured(index, conf)
	}

	if m.failIfHalted() != nil {
		return nil // the snapshot is intact, so raft must not try an older one
	}

	m.advance(at)
	m.due.taken(whole.n, m.due.now())
	return nil
}

// filesOf says where the files of a snapshot are. It leaves r, which reads from source, at the snapshot's state.
func filesOf(snapshot io.ReadCloser, source *counted, r *bufio.Reader) (on disk.FS, dir string, _ []sharedFile, _ error) {
	if wrapper, ok := snapshot.(raft.ReadCloserWrapper); ok {
		snapshot = wrapper.WrappedReadCloser()
	}

	if stored, ok := snapshot.(*snapshotReader); ok && len(stored.about.Files) > 0 {
		source.r = stored.state
		return stored.of.on, stored.dir(), stored.about.Files, nil
	}

	on = disk.NewMemory() // a replica in memory keeps a snapshot as it was sent
	files, err := (&diskSnapshots{on: on}).receiveFiles(r, filesDir)
	return on, filesDir, files, err
}

// readMark reads the head of a snapshot: the point of the log that it covers.
func readMark(r *bufio.Reader) (at logPoint, err error) {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(r, magic); err != nil {
		return at, err
	}
	if string(magic) != snapshotMagic {
		return at, errors.New("not a snapshot of this package, or one of another version")
	}

	for _, field := range []*uint64{&at.position, &at.index, &at.term} {
		*field, err = binary.ReadUvarint(r)
		if err != nil {
			return at, err
		}
	}

	return at, nil
}

// capture is a snapshot on its way to storage.
type capture struct {
	at     logPoint
	state  Capture
	due    *snapshotSchedule
	covers int64 // the cost of the log that the snapshot replaces: see snapshotSchedule.now

	files  Checkpoint    // state, if it is one
	shared *[]sharedFile // see machine
}

// Persist implements raft.FSMSnapshot.
func (c *capture) Persist(sink raft.SnapshotSink) error {
	head := []byte(snapshotMagic)
	head = binary.AppendUvarint(head, c.at.position)
	head = binary.AppendUvarint(head, c.at.index)
	head = binary.AppendUvarint(head, c.at.term)
	whole := &counted{w: sink}
	w := bufio.NewWriterSize(whole, 1<<16)
	_, err := w.Write(head)
	if err == nil {
		err = c.state.Write(w)
	}
	if err == nil {
		err = w.Flush()
	}
	if err == nil && c.files != nil {
		// Only a replica on a disk takes checkpoints, so the sink is a diskSink.
		err = sink.(*rosterSink).SnapshotSink.(*diskSink).share(c.files, c.shared)
	}

	if err != nil {
		return errors.Join(fmt.Errorf("writing the snapshot of position %d: %w", c.at.position, err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}

	c.due.taken(whole.n, c.covers)
	return nil
}

// Release implements raft.FSMSnapshot.
func (c *capture) Release() { c.state.Release() }
