package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// For each view that nodes (clients and devices) follow, the silo keeps one shared copy with encoded elements, called "the copy" in
// this file. One goroutine (run) applies the changes of its source to it, which is the decoded copy that the silo's engine follows.
// Each change gets a version, and goes into a bounded log. Nodes read it under its lock in three ways: the changes since a version
// (since), the difference from their own copy (compare), or a snapshot in chunks (chunk). An element's id is its hash, and the
// table is an invertible Bloom lookup table of those ids, by which two sets find their difference. It consists of cells: see
// package exchange.
//
// A batch is a list of encoded elements with weights: +1 adds one, and -1 removes one. An exchange.State has the version, the
// frontier (which updates of its input the view contains), and Whole, a hash of all elements. Nodes check each step against
// Whole. So put must keep elements, Whole and table consistent. The answer Behind tells a node that it cannot continue in this
// way.

const (
	// viewBatchInterval is the minimum time between two changes of a copy. Updates within that time are combined into one change.
	viewBatchInterval = 200 * time.Millisecond
	// viewPollInterval is how often an idle copy updates its frontier, and how often a view whose operator has panicked is
	// retried.
	viewPollInterval = time.Second

	// maxViewBatchBytes bounds a change or a difference in one message, in bytes. After a larger change nodes fetch a snapshot.
	maxViewBatchBytes = 768 << 10
	// viewChunkBytes is the size of the chunks of a snapshot, in bytes.
	viewChunkBytes = 256 << 10
	// The maximum size of a copy's log, in bytes and in changes.
	maxViewLogBytes, maxViewLogChanges = 4 << 20, 4096
	// The maximum number of snapshots that a copy keeps, and how long it keeps each after its last use.
	maxViewSnapshots, viewSnapshotTTL = 3, time.Minute
)

// sharedView is the encoded copy of a view that all nodes of a silo share.
type sharedView struct {
	viewKey
	kind *wire.NodeKind
	seed exchange.Seed
	drop context.CancelFunc

	// Views.mu guards these.
	users   int
	linger  *time.Timer
	recheck chan struct{} // closed and replaced when nodes must be authorized again

	done chan struct{} // closed when endErr is set

	mu         sync.RWMutex
	changed    chan struct{} // closed and replaced when something has changed
	ready      bool          // it has the view's elements
	failure    *wire.OperatorError
	endErr     error
	state      exchange.State
	elements   map[uint64]string   // by id
	collisions map[string]struct{} // elements whose hash collides with that of another element; comparisons may miss them, and then fall back to a snapshot
	bytes      int
	table      exchange.Table // the first cells for comparisons; it grows when a node needs more
	log        []viewChange   // the last one leads to state.Version
	logBytes   int

	snapshots []*viewSnapshot // the newest last
	groups    *viewGroups     // nil until a node follows one
}

// viewChange leads from one version to the next. The field reset means that the view's operator has restarted.
type viewChange struct {
	batch []byte
	reset bool
	after exchange.State
}

type viewSnapshot struct {
	state    exchange.State
	chunks   [][]byte
	lastUsed time.Time
}

func newSharedView(key viewKey, kind *wire.NodeKind, seed exchange.Seed, drop context.CancelFunc) *sharedView {
	return &sharedView{
		viewKey: key, kind: kind, seed: seed, drop: drop, changed: make(chan struct{}), recheck: make(chan struct{}), done: make(chan struct{}),
		elements: map[uint64]string{}, collisions: map[string]struct{}{},
	}
}

// run keeps the copy up to date. It returns why it has stopped.
func (v *sharedView) run(ctx context.Context, engine wire.Engine) error {
	source, err := v.source(ctx, engine)
	if err != nil {
		return err
	}

	all, w := source.Tap() // the current elements, and a watcher of later changes
	defer w.Stop()

	v.mu.Lock()
	for elem := range v.kind.Encode(all) {
		v.put(string(elem), +1)
	}
	v.mu.Unlock()

	ticker := time.NewTicker(viewPollInterval)
	defer ticker.Stop()

	for {
		if err := v.applyChanges(source.Drain(w)); err != nil {
			return err
		}
		if !backoff.Sleep(ctx, viewBatchInterval) {
			return ctx.Err()
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.Woken():
		case <-ticker.C:
		}
	}
}

// source returns the decoded copy that the silo's engine follows. It waits as long as the operator fails with a panic.
func (v *sharedView) source(ctx context.Context, engine wire.Engine) (follow.Tapped, error) {
	for {
		followed, err := engine.Follow(v.followContext(ctx), v.name)
		failure, panicked := errors.AsType[*wire.OperatorError](err)
		if tapped, ok := followed.(follow.Tapped); ok && err == nil {
			return tapped, nil
		} else if err == nil {
			return nil, fmt.Errorf("a %T cannot be forwarded to sessions: %w", followed, wire.ErrUnsupported)
		} else if !panicked {
			return nil, err
		}

		v.mu.Lock()
		v.failure = failure
		v.notifyChanged()
		v.mu.Unlock()

		if !backoff.Sleep(ctx, viewPollInterval) {
			return nil, ctx.Err()
		}
	}
}

func (v *sharedView) notifyChanged() {
	close(v.changed)
	v.changed = make(chan struct{})
}

func (v *sharedView) end(cause error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.endErr = cause
	close(v.done)
	v.notifyChanged()
}

// applyChanges combines changes of the source into one, and applies it.
func (v *sharedView) applyChanges(changes []follow.Change, frontier wire.Frontier, err error) error {
	failure, panicked := errors.AsType[*wire.OperatorError](err)
	if err != nil && !panicked {
		return err
	}

	var items []flow.Weighted[string]
	reset := false
	for _, c := range changes {
		// Died has the removed elements, and Born the added ones. Weigh encodes them, and appends them with that weight.
		items = follow.Weigh(follow.Weigh(items, v.kind, c.Died, -1), v.kind, c.Born, +1)
		reset = reset || c.Reset
	}

	batch := flow.AppendBatch(nil, items, follow.Opaque)

	v.mu.Lock()
	defer v.mu.Unlock()

	failureChanged := failure != v.failure
	v.apply(items, batch, reset, frontier, failure)
	if v.groups != nil {
		v.applyToGroups(items, reset, failureChanged)
	}

	return nil
}

// apply makes one change, which batch encodes. The caller holds mu.
func (v *sharedView) apply(items []flow.Weighted[string], batch []byte, reset bool, frontier wire.Frontier, failure *wire.OperatorError) {
	v.snapshots = slices.DeleteFunc(v.snapshots, func(s *viewSnapshot) bool { return time.Since(s.lastUsed) > viewSnapshotTTL })
	for _, it := range items {
		v.put(it.Elem, it.Weight)
	}

	if v.ready && len(batch) == 0 && frontier == v.state.Frontier && failure == v.failure {
		return
	}

	v.ready = true
	v.state.Frontier = frontier
	v.failure = failure

	if len(batch) > 0 {
		v.state.Version++
		v.appendLog(viewChange{batch, reset, v.state})
	}

	v.notifyChanged()
}

// put adds an element that the copy lacks, or removes one that it has.
func (v *sharedView) put(elem string, weight int64) {
	id, part := v.seed.Hash(elem)
	switch first, taken := v.elements[id]; {
	case weight > 0 && taken:
		v.collisions[elem] = struct{}{}
	case weight > 0:
		v.elements[id] = elem
	case taken && first == elem:
		delete(v.elements, id)
	default:
		delete(v.collisions, elem)
	}

	v.state.Whole.Add(part, weight)
	v.bytes += int(weight) * (len(elem) + exchange.ItemOverhead)
	v.table.Flip(id)
}

// appendLog adds a change to the log, and drops the oldest beyond its bounds. A change that fits no message empties the log.
func (v *sharedView) appendLog(c viewChange) {
	if len(c.batch) > maxViewBatchBytes {
		v.log = nil
		v.logBytes = 0
		return
	}

	v.log = append(v.log, c)
	v.logBytes = v.logBytes + len(c.batch)
	for v.logBytes > maxViewLogBytes || len(v.log) > maxViewLogChanges {
		v.logBytes -= len(v.log[0].batch)
		v.log[0] = viewChange{}
		v.log = v.log[1:]
	}
}

// changesAfter returns the changes after a version, and false if the log does not have them all.
func (v *sharedView) changesAfter(version uint64) ([]viewChange, bool) {
	if version > v.state.Version || v.state.Version-version > uint64(len(v.log)) {
		return nil, false
	}
	return v.log[len(v.log)-int(v.state.Version-version):], true
}

// maxCells returns how many cells are worth sending: about a third of the size of a snapshot.
func (v *sharedView) maxCells() uint64 {
	return uint64(min(max(v.bytes/32, exchange.FirstCells), exchange.MaxCells))
}

// awaitOpen waits until there is a copy, or a failure, and returns the answer to exchange.Open.
func (v *sharedView) awaitOpen(ctx context.Context) (*exchange.Message, error) {
	for {
		v.mu.RLock()
		answer := &exchange.Message{Seed: v.seed, State: v.state, Want: v.maxCells(), Failure: v.failure}
		ready := v.ready
		endErr := v.endErr
		changed := v.changed
		v.mu.RUnlock()

		if endErr != nil {
			return nil, fmt.Errorf("the silo cannot follow the view: %w", endErr)
		}
		if ready || answer.Failure != nil {
			return answer, nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// since returns the changes after a version, combined into one, as far as they fit into a message. The channel changed is closed
// when there may be more.
func (v *sharedView) since(version uint64) (m *exchange.Message, changed <-chan struct{}) {
	v.mu.RLock()
	changes, ok := v.changesAfter(version)
	m = &exchange.Message{State: v.state, Failure: v.failure}
	ok = ok && v.ready && v.endErr == nil
	changed = v.changed
	var batches [][]byte
	size := 0
	for i, c := range changes {
		size += len(c.batch)
		if size > maxViewBatchBytes {
			m.State = changes[i-1].after
			break
		}

		batches = append(batches, c.batch)
		m.Reset = m.Reset || c.reset
	}
	v.mu.RUnlock()

	var err error
	m.Batch, err = follow.Sum(batches)
	if err != nil || !ok {
		return &exchange.Message{Behind: true}, changed
	}

	return m, changed
}

// compare answers exchange.Compare for a node whose table begins with these cells.
func (v *sharedView) compare(cells exchange.Table) *exchange.Message {
	v.extendTable(len(cells))
	v.mu.RLock()
	defer v.mu.RUnlock()

	if !v.ready {
		return &exchange.Message{Behind: true}
	}

	ids, ok := cells.Differing(v.table)
	if !ok {
		if uint64(len(cells)) >= v.maxCells() {
			return &exchange.Message{Behind: true}
		}
		return &exchange.Message{Want: uint64(min(2*len(cells), exchange.MaxCells))}
	}

	// Only one side has each of the ids. The node gets the elements that are here, and drops the others.
	answer := &exchange.Message{State: v.state, Failure: v.failure}
	var added []flow.Weighted[string]
	size := 0
	for _, id := range ids {
		if elem, ours := v.elements[id]; ours {
			added = append(added, flow.Weighted[string]{Elem: elem, Weight: 1})
			size = size + len(elem) + exchange.ItemOverhead
		} else {
			answer.Drop = append(answer.Drop, id)
			size = size + 8
		}
	}

	if size > maxViewBatchBytes {
		return &exchange.Message{Behind: true}
	}

	answer.Batch = flow.AppendBatch(nil, added, follow.Opaque)
	return answer
}

// extendTable makes the table at least n cells long. It visits all elements, at most three times in the life of a copy.
func (v *sharedView) extendTable(n int) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if len(v.table) >= n {
		return
	}

	v.table = make(exchange.Table, min(max(8*n, 2048), exchange.MaxCells))
	for id := range v.elements {
		v.table.Flip(id)
	}

	for elem := range v.collisions {
		id, _ := v.seed.Hash(elem)
		v.table.Flip(id)
	}
}

// chunk answers exchange.Piece. Part 0 chooses a snapshot; requests for later parts name its version.
func (v *sharedView) chunk(version, part uint64) *exchange.Message {
	v.mu.Lock()
	defer v.mu.Unlock()

	if part == 0 && v.ready {
		version = v.snapshot().state.Version
	}

	for _, s := range v.snapshots {
		if n := uint64(len(s.chunks)); s.state.Version == version && part < n {
			s.lastUsed = time.Now()
			return &exchange.Message{State: s.state, Batch: s.chunks[part], More: part+1 < n, Failure: v.failure}
		}
	}

	return &exchange.Message{Behind: true}
}

// snapshot returns a snapshot from which a node can catch up through the log. It creates a new snapshot only when the last one
// is far behind, so nodes cannot make the silo encode more than in proportion to the view's own changes. The caller holds mu.
func (v *sharedView) snapshot() *viewSnapshot {
	if n := len(v.snapshots); n > 0 {
		changes, ok := v.changesAfter(v.snapshots[n-1].state.Version)
		size := 0
		for _, c := range changes {
			size += len(c.batch)
		}

		if ok && size <= min(v.bytes, maxViewLogBytes)/2 {
			return v.snapshots[n-1]
		}
	}

	s := &viewSnapshot{state: v.state, lastUsed: time.Now(), chunks: exchange.Pieces(v.all, viewChunkBytes)}
	if len(v.snapshots) == maxViewSnapshots {
		v.snapshots = slices.Delete(v.snapshots, 0, 1)
	}

	v.snapshots = append(v.snapshots, s)
	return s
}

func (v *sharedView) all(yield func(string) bool) {
	for _, elem := range v.elements {
		if !yield(elem) {
			return
		}
	}

	for elem := range v.collisions {
		if !yield(elem) {
			return
		}
	}
}
