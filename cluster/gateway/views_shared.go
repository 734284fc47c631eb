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

// For each view that guests follow, the silo keeps one copy with encoded elements. One goroutine (run) applies the changes
// of the silo's own copy to it. Each change gets a version, and goes into a bounded log. Guests read it under its lock in
// three ways: the changes since a version (since), the difference to their own copy (compare), or a snapshot in pieces
// (piece). An element's name is its hash, and a cell is a part of the table by which two sets are compared: see package
// exchange.
//
// A batch is encoded elements with weights: +1 adds one, and -1 removes one. An exchange.State has the version, the frontier
// (which updates of its source the view contains), and Whole, a hash of all elements. Guests check each step against Whole. So
// put must keep elements, Whole and table in step. The answer Behind tells a guest that it cannot go on in this way.

const (
	// viewCombine is the least time between two changes of a copy. What happens meanwhile is one change.
	viewCombine = 200 * time.Millisecond
	// viewLook is how often a quiet copy takes its frontier, and how often a view whose operator has panicked is tried.
	viewLook = time.Second

	// viewBatch bounds a change or a difference in one message, in bytes. After a larger change guests fetch a snapshot.
	viewBatch = 768 << 10
	// viewPiece is the size of the pieces of a snapshot, in bytes.
	viewPiece = 256 << 10
	// The log of a copy holds so many bytes and changes at most.
	viewLogBytes, viewLogChanges = 4 << 20, 4096
	// A copy keeps so many snapshots at most, each for so long after its last use.
	viewSnapshots, viewSnapshotTime = 3, time.Minute
)

// sharedView is the encoded copy of a view that all guests of a silo share.
type sharedView struct {
	viewKey
	kind *wire.NodeKind
	seed exchange.Seed
	drop context.CancelFunc

	// Views.mu guards these.
	users   int
	linger  *time.Timer
	recheck chan struct{} // closed, and made anew, when guests are to be authorized again

	over chan struct{} // closed when ended is set

	mu         sync.RWMutex
	news       chan struct{} // closed, and made anew, when something has changed
	ready      bool          // it has the view's elements
	failure    *wire.OperatorError
	ended      error
	state      exchange.State
	elements   map[uint64]string   // by name
	collisions map[string]struct{} // elements whose hash another has; comparisons may miss them, and end in a snapshot
	bytes      int
	table      exchange.Table // the first cells for comparisons; it grows when a guest needs more
	log        []viewChange   // the last one leads to state.Version
	logBytes   int

	snapshots []*viewSnapshot // the newest last
	groups    *viewGroups     // nil until a guest follows one
}

// viewChange leads from one version to the next. Reset says that the view's operator has started again.
type viewChange struct {
	batch []byte
	reset bool
	after exchange.State
}

type viewSnapshot struct {
	state  exchange.State
	pieces [][]byte
	used   time.Time
}

func newSharedView(key viewKey, kind *wire.NodeKind, seed exchange.Seed, drop context.CancelFunc) *sharedView {
	return &sharedView{
		viewKey: key, kind: kind, seed: seed, drop: drop, news: make(chan struct{}), recheck: make(chan struct{}), over: make(chan struct{}),
		elements: map[uint64]string{}, collisions: map[string]struct{}{},
	}
}

// run keeps the copy up to date. It returns why it has stopped.
func (v *sharedView) run(ctx context.Context, engine wire.Engine) error {
	source, err := v.source(ctx, engine)
	if err != nil {
		return err
	}

	all, w := source.Tap()
	defer w.Stop()

	v.mu.Lock()
	for elem := range v.kind.Encode(all) {
		v.put(string(elem), +1)
	}
	v.mu.Unlock()

	look := time.NewTicker(viewLook)
	defer look.Stop()

	for {
		if err := v.take(source.Drain(w)); err != nil {
			return err
		}
		if !backoff.Sleep(ctx, viewCombine) {
			return ctx.Err()
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.Woken():
		case <-look.C:
		}
	}
}

// source returns the silo's own copy. It waits while the operator has panicked.
func (v *sharedView) source(ctx context.Context, engine wire.Engine) (follow.Tapped, error) {
	for {
		followed, err := engine.Follow(v.in(ctx), v.name)
		failure, panicked := errors.AsType[*wire.OperatorError](err)
		if tapped, ok := followed.(follow.Tapped); ok && err == nil {
			return tapped, nil
		} else if err == nil {
			return nil, fmt.Errorf("a %T cannot be passed on to guests: %w", followed, wire.ErrUnsupported)
		} else if !panicked {
			return nil, err
		}

		v.mu.Lock()
		v.failure = failure
		v.announce()
		v.mu.Unlock()

		if !backoff.Sleep(ctx, viewLook) {
			return nil, ctx.Err()
		}
	}
}

func (v *sharedView) announce() {
	close(v.news)
	v.news = make(chan struct{})
}

func (v *sharedView) end(why error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.ended = why
	close(v.over)
	v.announce()
}

// take combines changes of the silo's own copy into one, and applies it.
func (v *sharedView) take(changes []follow.Change, at wire.Frontier, err error) error {
	failure, panicked := errors.AsType[*wire.OperatorError](err)
	if err != nil && !panicked {
		return err
	}

	var items []flow.Weighted[string]
	reset := false
	for _, c := range changes {
		items = follow.Weigh(follow.Weigh(items, v.kind, c.Died, -1), v.kind, c.Born, +1)
		reset = reset || c.Reset
	}

	batch := flow.AppendBatch(nil, items, follow.Opaque)

	v.mu.Lock()
	defer v.mu.Unlock()

	failed := failure != v.failure
	v.apply(items, batch, reset, at, failure)
	if v.groups != nil {
		v.applyToGroups(items, reset, failed)
	}

	return nil
}

// apply makes one change, which batch encodes. The caller holds mu.
func (v *sharedView) apply(items []flow.Weighted[string], batch []byte, reset bool, at wire.Frontier, failure *wire.OperatorError) {
	v.snapshots = slices.DeleteFunc(v.snapshots, func(s *viewSnapshot) bool { return time.Since(s.used) > viewSnapshotTime })
	for _, it := range items {
		v.put(it.Elem, it.Weight)
	}

	if v.ready && len(batch) == 0 && at == v.state.Frontier && failure == v.failure {
		return
	}

	v.ready = true
	v.state.Frontier = at
	v.failure = failure

	if len(batch) > 0 {
		v.state.Version++
		v.remember(viewChange{batch, reset, v.state})
	}

	v.announce()
}

// put adds an element that the copy lacks, or removes one that it has.
func (v *sharedView) put(elem string, weight int64) {
	name, part := v.seed.Hash(elem)
	switch first, taken := v.elements[name]; {
	case weight > 0 && taken:
		v.collisions[elem] = struct{}{}
	case weight > 0:
		v.elements[name] = elem
	case taken && first == elem:
		delete(v.elements, name)
	default:
		delete(v.collisions, elem)
	}

	v.state.Whole.Add(part, weight)
	v.bytes += int(weight) * (len(elem) + exchange.ItemOverhead)
	v.table.Flip(name)
}

// remember adds a change to the log, and drops the oldest beyond its bounds. A change that fits no message empties the log.
func (v *sharedView) remember(c viewChange) {
	if len(c.batch) > viewBatch {
		v.log = nil
		v.logBytes = 0
		return
	}

	v.log = append(v.log, c)
	v.logBytes = v.logBytes + len(c.batch)
	for v.logBytes > viewLogBytes || len(v.log) > viewLogChanges {
		v.logBytes -= len(v.log[0].batch)
		v.log[0] = viewChange{}
		v.log = v.log[1:]
	}
}

// logged returns the changes after a version, and false if the log does not have them all.
func (v *sharedView) logged(version uint64) ([]viewChange, bool) {
	if version > v.state.Version || v.state.Version-version > uint64(len(v.log)) {
		return nil, false
	}
	return v.log[len(v.log)-int(v.state.Version-version):], true
}

// mostCells is how many cells are worth sending: a third of the bytes of a snapshot, or so.
func (v *sharedView) mostCells() uint64 {
	return uint64(min(max(v.bytes/32, exchange.FirstCells), exchange.MaxCells))
}

// opened waits until there is a copy, or a failure, and returns the answer to exchange.Open.
func (v *sharedView) opened(ctx context.Context) (*exchange.Message, error) {
	for {
		v.mu.RLock()
		answer := &exchange.Message{Seed: v.seed, State: v.state, Want: v.mostCells(), Failure: v.failure}
		ready := v.ready
		ended := v.ended
		news := v.news
		v.mu.RUnlock()

		if ended != nil {
			return nil, fmt.Errorf("the silo cannot follow the view: %w", ended)
		}
		if ready || answer.Failure != nil {
			return answer, nil
		}

		select {
		case <-news:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// since returns the changes after a version as one, as far as they fit into a message. news is closed when there may be more.
func (v *sharedView) since(version uint64) (m *exchange.Message, news <-chan struct{}) {
	v.mu.RLock()
	changes, ok := v.logged(version)
	m = &exchange.Message{State: v.state, Failure: v.failure}
	ok = ok && v.ready && v.ended == nil
	news = v.news
	var batches [][]byte
	size := 0
	for i, c := range changes {
		size += len(c.batch)
		if size > viewBatch {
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
		return &exchange.Message{Behind: true}, news
	}

	return m, news
}

// compare answers exchange.Compare for a guest whose table begins with these cells.
func (v *sharedView) compare(cells exchange.Table) *exchange.Message {
	v.extendTable(len(cells))
	v.mu.RLock()
	defer v.mu.RUnlock()

	if !v.ready {
		return &exchange.Message{Behind: true}
	}

	names, ok := cells.Differing(v.table)
	if !ok {
		if uint64(len(cells)) >= v.mostCells() {
			return &exchange.Message{Behind: true}
		}
		return &exchange.Message{Want: uint64(min(2*len(cells), exchange.MaxCells))}
	}

	// Only one side has each of the names. The guest gets the elements that are here, and drops the others.
	answer := &exchange.Message{State: v.state, Failure: v.failure}
	var born []flow.Weighted[string]
	size := 0
	for _, name := range names {
		if elem, ours := v.elements[name]; ours {
			born = append(born, flow.Weighted[string]{Elem: elem, Weight: 1})
			size = size + len(elem) + exchange.ItemOverhead
		} else {
			answer.Drop = append(answer.Drop, name)
			size = size + 8
		}
	}

	if size > viewBatch {
		return &exchange.Message{Behind: true}
	}

	answer.Batch = flow.AppendBatch(nil, born, follow.Opaque)
	return answer
}

// extendTable makes the table at least n cells long. It visits all elements, three times at most in the life of a copy.
func (v *sharedView) extendTable(n int) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if len(v.table) >= n {
		return
	}

	v.table = make(exchange.Table, min(max(8*n, 2048), exchange.MaxCells))
	for name := range v.elements {
		v.table.Flip(name)
	}

	for elem := range v.collisions {
		name, _ := v.seed.Hash(elem)
		v.table.Flip(name)
	}
}

// piece answers exchange.Piece. Part 0 chooses a snapshot; the later ones name its version.
func (v *sharedView) piece(version, part uint64) *exchange.Message {
	v.mu.Lock()
	defer v.mu.Unlock()

	if part == 0 && v.ready {
		version = v.snapshot().state.Version
	}

	for _, s := range v.snapshots {
		if n := uint64(len(s.pieces)); s.state.Version == version && part < n {
			s.used = time.Now()
			return &exchange.Message{State: s.state, Batch: s.pieces[part], More: part+1 < n, Failure: v.failure}
		}
	}

	return &exchange.Message{Behind: true}
}

// snapshot returns a snapshot from which a guest can catch up by the log. It makes a new one only when the last is far
// behind, so guests cannot make the silo encode more than in proportion to the view's own changes. The caller holds mu.
func (v *sharedView) snapshot() *viewSnapshot {
	if n := len(v.snapshots); n > 0 {
		changes, ok := v.logged(v.snapshots[n-1].state.Version)
		size := 0
		for _, c := range changes {
			size += len(c.batch)
		}

		if ok && size <= min(v.bytes, viewLogBytes)/2 {
			return v.snapshots[n-1]
		}
	}

	s := &viewSnapshot{state: v.state, used: time.Now(), pieces: exchange.Pieces(v.all, viewPiece)}
	if len(v.snapshots) == viewSnapshots {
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
