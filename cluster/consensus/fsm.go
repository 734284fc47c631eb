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

// fsmAdapter adapts the caller's FSM to raft. Raft calls its Apply, StoreConfiguration, Snapshot and Restore from one
// goroutine, in the order of the log. Other goroutines read its progress, and wait for positions, under fsmAdapter.mu. The
// first failure of the replica is kept here too: after it, nothing is applied any more.

// FSM is the state machine that a group replicates. Its methods are called from one goroutine. The methods of the Capture that
// Snapshot returns run concurrently with them.
type FSM interface {
	// Apply applies one committed entry and returns the result for its proposer. It must be deterministic: it must not use a
	// clock, randomness or any outside state. position counts entries from 1 and is the same on every replica. After a restart,
	// the entries after the newest snapshot are applied again. The entry must not be modified, but may be retained.
	Apply(position uint64, entry []byte) (result []byte)

	// Snapshot captures the current state. It must return quickly, because nothing is applied while it runs.
	Snapshot() (Capture, error)

	// Restore replaces the whole state by one that Snapshot wrote.
	Restore(r io.Reader) error
}

// Halter is an FSM that may be unable to apply an entry, for example because that requires a newer build. The replica then fails
// (see Config.Fatal). Its position does not advance, so no caller mistakes the outdated state for a current one.
type Halter interface {
	// Halted returns why the FSM has stopped applying entries, or nil. It is called after each batch and each restore.
	Halted() error
}

// Capture is a point-in-time view of an FSM's state. Its methods run concurrently with later calls of Apply.
type Capture interface {
	// Write writes the state. It is called at most once.
	Write(w io.Writer) error
	// Release is called once for each capture, written or not, and is the last
	// call.
	Release()
}

// Bytes is a Capture whose state is already encoded.
type Bytes []byte

// Write implements Capture.
func (b Bytes) Write(w io.Writer) error {
	_, err := w.Write(b)
	return err
}

// Release implements Capture.
func (Bytes) Release() {}

// batchOutcome is the result of applying a batch to the state machine.
type batchOutcome struct {
	first   uint64 // position of the first entry; for an empty batch, of the last entry applied
	term    uint64 // raft's term of the batch
	index   uint64 // raft's index of the batch
	results [][]byte
	err     error // the replica's failure; the batch was not applied here, or only in part
}

// logPoint is a point in the log, both as this package's position and as raft's index and term.
type logPoint struct {
	position uint64
	index    uint64 // of the last batch or configuration
	term     uint64 // of the last batch
}

// fsmAdapter adapts an FSM to raft: it unpacks batches, counts positions, and wakes the goroutines that wait for a position.
type fsmAdapter struct {
	fsm      FSM
	schedule *snapshotSchedule // measures the log since the last snapshot, and decides when the next is due
	asyncLog *asyncLog         // nil for an in-memory replica

	checkpointer Checkpointer  // fsm, if it is a Checkpointer and the replica is on disk
	sharedFiles  *[]sharedFile // the files of the last checkpoint, taken or restored; nil if there was none since the last restore
	restores     atomic.Uint64

	// Committed configurations are reported to memberTracker, and the configuration of a restored snapshot is read from the field
	// snapshots. Both are nil in unit tests of this type.
	memberTracker *memberTracker
	snapshots     *trackedSnapshots

	mu        sync.Mutex
	applied   logPoint    // how far the log is applied
	failErr   error       // the replica's first failure
	onFailure func(error) // called once with failErr, on a new goroutine
	waiters   map[*waiter]struct{}

	// caughtUp is closed when the state covers everything that this replica's log held when the group was opened.
	caughtUp     chan struct{}
	started      bool     // startFrom has been called
	target       logPoint // index and term of the log's end at opening
	awaitingJoin bool     // this store is not a member yet: see Waiting
}

// waiter is a goroutine that waits for a position. done is closed under fsmAdapter.mu.
type waiter struct {
	position uint64
	done     chan struct{}
}

func newFSMAdapter(fsm FSM) *fsmAdapter {
	schedule := newSnapshotSchedule(tuning.Get().SnapshotAfter)
	return &fsmAdapter{fsm: fsm, schedule: schedule, waiters: map[*waiter]struct{}{}, caughtUp: make(chan struct{})}
}

// attachTracker makes the adapter report configurations to the member tracker. It is called before raft runs.
func (m *fsmAdapter) attachTracker(r *memberTracker, snapshots *trackedSnapshots) {
	m.memberTracker, m.snapshots, m.awaitingJoin = r, snapshots, !r.hasJoined()
}

// Apply implements raft.FSM. Raft sends it commands only, and those are batches.
func (m *fsmAdapter) Apply(log *raft.Log) any {
	m.mu.Lock()
	applied := m.applied
	failure := m.failErr
	m.mu.Unlock()

	if failure != nil {
		return batchOutcome{err: failure}
	}

	// A leader may see its batch committed before its own copy is durable (log_async.go).
	if err := m.asyncLog.awaitDurable(log.Index); err != nil {
		m.fail(err)
		return batchOutcome{err: err}
	}

	var scratch [typicalBatchLen][]byte
	entries, err := appendSplit(scratch[:0], log.Data)
	if err != nil {
		failure = &Corrupt{Cause: fmt.Errorf("log index %d: %w", log.Index, err)}
		m.fail(failure)
		return batchOutcome{err: failure}
	}

	out := batchOutcome{first: applied.position, term: log.Term, index: log.Index}
	if len(entries) > 0 {
		out.first++
		out.results = make([][]byte, len(entries))
	}

	for i, entry := range entries {
		out.results[i] = m.fsm.Apply(out.first+uint64(i), entry)
	}

	if err := m.failIfHalted(); err != nil {
		return batchOutcome{err: err}
	}

	m.advance(logPoint{position: applied.position + uint64(len(entries)), index: log.Index, term: log.Term})
	if m.sharedFiles == nil && m.usesCheckpoints() { // no checkpoint yet: force one, or a restart would replay all that the FSM's files already hold
		m.sharedFiles = new([]sharedFile)
		m.schedule.force()
	}

	m.schedule.add(len(log.Data))
	return out
}

// failIfHalted fails the replica if its FSM has halted, and returns the reason.
func (m *fsmAdapter) failIfHalted() (err error) {
	if h, ok := m.fsm.(Halter); ok {
		err = h.Halted()
		if err != nil {
			m.fail(err)
		}
	}

	return err
}

func (m *fsmAdapter) usesCheckpoints() bool {
	return m.checkpointer != nil && m.checkpointer.Checkpoints()
}

func (m *fsmAdapter) advance(point logPoint) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.applied = point
	for w := range m.waiters {
		if w.position <= point.position {
			close(w.done)
			delete(m.waiters, w)
		}
	}

	m.checkCaughtUp()
}

// startFrom records where this replica's log ended when it was opened. If the log ended with a snapshot (restored is set), raft
// has already restored it.
func (m *fsmAdapter) startFrom(target logPoint, restored bool) {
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
func (m *fsmAdapter) StoreConfiguration(index uint64, conf raft.Configuration) {
	m.commitConfiguration(index, conf)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied.index = index
	m.checkCaughtUp()
}

// commitConfiguration passes a committed configuration to the member tracker.
func (m *fsmAdapter) commitConfiguration(index uint64, conf raft.Configuration) {
	if m.memberTracker == nil {
		return
	}

	if err := m.memberTracker.onCommitted(index, conf); err != nil {
		m.fail(fmt.Errorf("remembering the membership of version %d: %w", index, err))
	}

	if m.memberTracker.hasJoined() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.awaitingJoin = false
	}
}

// checkCaughtUp closes caughtUp once the last entry that the log held at opening has been applied, or superseded by an entry of a
// later term, whose leader had everything that was committed before. A joining store must also have applied the entry that adds
// it. The caller holds mu.
func (m *fsmAdapter) checkCaughtUp() {
	if !m.started || m.awaitingJoin || m.applied.index < m.target.index && m.applied.term <= m.target.term {
		return
	}

	select {
	case <-m.caughtUp:
	default:
		close(m.caughtUp)
	}
}

// setFailureHandler sets the function that is called when the replica fails. It is also called if the replica has already failed.
func (m *fsmAdapter) setFailureHandler(handler func(error)) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.onFailure = handler
	if m.failErr != nil {
		go handler(m.failErr)
	}
}

// fail stops the replica at its first failure: it records err, reports it, and releases all waiters.
func (m *fsmAdapter) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.failErr != nil {
		return
	}

	m.failErr = err
	if m.onFailure != nil {
		go m.onFailure(err)
	}

	for w := range m.waiters {
		close(w.done)
		delete(m.waiters, w)
	}
}

func (m *fsmAdapter) appliedPosition() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied.position
}

func (m *fsmAdapter) failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failErr
}

// wait blocks until position has been applied, the replica has failed (for example on an unreadable log), ctx ends, or closed is
// closed.
func (m *fsmAdapter) wait(ctx context.Context, position uint64, closed <-chan struct{}) error {
	w := &waiter{position: position, done: make(chan struct{})}
	m.mu.Lock()
	switch {
	case m.failErr != nil:
		defer m.mu.Unlock()
		return m.failErr
	case m.applied.position >= position:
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
		return fmt.Errorf("waiting for position %d, applied %d: %w", position, m.appliedPosition(), ctx.Err())
	case <-closed:
		return ErrClosed
	}
}

// A snapshot begins with snapshotMagic and a logPoint as three uvarints.
const snapshotMagic = "mraft\x01"

// Snapshot implements raft.FSM.
func (m *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	applied := m.applied
	failure := m.failErr
	m.mu.Unlock()

	if failure != nil {
		return nil, failure // take no snapshot: the log must stay for a build that can read it
	}

	// The newest snapshot already covers all that is applied.
	if m.snapshots != nil && applied.index <= m.snapshots.base.get().index {
		return nil, raft.ErrNothingNewToSnapshot
	}

	c := &capture{point: applied, schedule: m.schedule, coveredCost: m.schedule.currentCost()}
	var err error
	if m.usesCheckpoints() {
		m.sharedFiles = cmp.Or(m.sharedFiles, new([]sharedFile))
		c.checkpoint, err = m.checkpointer.Checkpoint()
		c.state = c.checkpoint
		c.sharedFiles = m.sharedFiles
	} else {
		c.state, err = m.fsm.Snapshot()
	}

	if err != nil {
		return nil, fmt.Errorf("capturing state at position %d: %w", applied.position, err)
	}

	return c, nil
}

// Restore implements raft.FSM.
func (m *fsmAdapter) Restore(rc io.ReadCloser) error {
	defer func() { _ = rc.Close() }()

	counter := &byteCounter{r: rc}
	r := bufio.NewReaderSize(counter, 1<<16)
	fsys, dir, files, err := locateFiles(rc, counter, r)
	if err != nil {
		return fmt.Errorf("reading a snapshot's files: %w", err)
	}

	point, err := readSnapshotHeader(r)
	if err != nil {
		return fmt.Errorf("reading a snapshot's header: %w", err)
	}

	var shared *[]sharedFile
	if len(files) == 0 {
		err = m.fsm.Restore(r)
	} else if fsm, ok := m.fsm.(Checkpointer); ok {
		shared, err = &files, fsm.RestoreCheckpoint(r, fsys, dir)
	} else {
		err = errors.New("it has files, which this state machine does not take")
	}

	if err != nil {
		return fmt.Errorf("restoring the state of position %d: %w", point.position, err)
	}

	m.sharedFiles = shared
	m.restores.Add(1)

	// Raft does not call StoreConfiguration for the configuration that comes with a snapshot.
	if m.snapshots != nil {
		index, conf, err := m.snapshots.newest()
		if err != nil {
			return fmt.Errorf("reading the members of position %d: %w", point.position, err)
		}
		m.commitConfiguration(index, conf)
	}

	if m.failIfHalted() != nil {
		return nil // the snapshot is intact, so raft must not try an older one
	}

	m.advance(point)
	m.schedule.recordSnapshot(counter.n, m.schedule.currentCost())
	return nil
}

// locateFiles returns the location and the list of a snapshot's files. It leaves r, which reads from source, at the start of the
// snapshot's state.
func locateFiles(snapshot io.ReadCloser, source *byteCounter, r *bufio.Reader) (fsys disk.FS, dir string, _ []sharedFile, _ error) {
	if wrapper, ok := snapshot.(raft.ReadCloserWrapper); ok {
		snapshot = wrapper.WrappedReadCloser()
	}

	if stored, ok := snapshot.(*snapshotReader); ok && len(stored.meta.Files) > 0 {
		source.r = stored.state
		return stored.store.fsys, stored.dir(), stored.meta.Files, nil
	}

	fsys = disk.NewMemory() // an in-memory replica keeps a snapshot in its transfer format
	files, err := (&diskSnapshots{fsys: fsys}).receiveFiles(r, filesDir)
	return fsys, filesDir, files, err
}

// readSnapshotHeader reads the header of a snapshot, which is the point in the log up to which the snapshot reaches.
func readSnapshotHeader(r *bufio.Reader) (point logPoint, err error) {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(r, magic); err != nil {
		return point, err
	}
	if string(magic) != snapshotMagic {
		return point, errors.New("not a snapshot of this package, or one of another version")
	}

	for _, field := range []*uint64{&point.position, &point.index, &point.term} {
		*field, err = binary.ReadUvarint(r)
		if err != nil {
			return point, err
		}
	}

	return point, nil
}

// capture is a snapshot that is waiting to be written to storage.
type capture struct {
	point       logPoint
	state       Capture
	schedule    *snapshotSchedule
	coveredCost int64 // the cost of the log that the snapshot replaces: see snapshotSchedule.currentCost

	checkpoint  Checkpoint    // state, if it is a Checkpoint
	sharedFiles *[]sharedFile // see fsmAdapter.sharedFiles
}

// Persist implements raft.FSMSnapshot.
func (c *capture) Persist(sink raft.SnapshotSink) error {
	header := []byte(snapshotMagic)
	header = binary.AppendUvarint(header, c.point.position)
	header = binary.AppendUvarint(header, c.point.index)
	header = binary.AppendUvarint(header, c.point.term)
	counter := &byteCounter{w: sink}
	w := bufio.NewWriterSize(counter, 1<<16)
	_, err := w.Write(header)
	if err == nil {
		err = c.state.Write(w)
	}
	if err == nil {
		err = w.Flush()
	}
	if err == nil && c.checkpoint != nil {
		// Only a replica on a disk takes checkpoints, so the sink is a diskSink.
		err = sink.(*trackedSink).SnapshotSink.(*diskSink).addCheckpoint(c.checkpoint, c.sharedFiles)
	}

	if err != nil {
		return errors.Join(fmt.Errorf("writing the snapshot of position %d: %w", c.point.position, err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}

	c.schedule.recordSnapshot(counter.n, c.coveredCost)
	return nil
}

// Release implements raft.FSMSnapshot.
func (c *capture) Release() { c.state.Release() }
