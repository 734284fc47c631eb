package host

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A region that has lost all replicas of a global variable can get the writes back much later: a silo that starts replays the
// ledger, and so does a silo that is added. Meanwhile the region may have sent its states to other regions without those writes.
// The version vectors of those regions count the writes as received, so no link between regions would ever deliver them.
//
// A silo may apply a delta of the ledger late, that is, well after its commit: while the silo starts, from a snapshot, or after a
// change of the storage silos (see doc.go) that the delta precedes. The host remembers which global variables have had late deltas.
// If such a delta is from before the region's last loss, the silo republishes its copy of the variable: it appends the copy to the
// region's log (commit.Republish).
//
// The ids of those variables are only in memory. The store has the position of the oldest late delta, under lateKey. A silo that
// finds that record when it starts was stopped before it was done, and treats all its global variables as having had a late delta
// at that position.

// maxRepublishBytes is approximately the size of one commit.Republish, unless messages must be smaller.
const maxRepublishBytes = 128 << 10

// noPosition is higher than every position of the ledger.
const noPosition = math.MaxUint64

// lateSet lists the global variables that have had late deltas.
type lateSet struct {
	byVariable map[wire.ID]uint64 // the position of the oldest late delta of each
	all        uint64             // the position that applies to all variables if the store had lateKey at the start, or noPosition
}

func (s *lateSet) add(id wire.ID, pos uint64) {
	if s.byVariable == nil {
		s.byVariable = map[wire.ID]uint64{}
	}

	if known, ok := s.byVariable[id]; !ok || pos < known {
		s.byVariable[id] = pos
	}
}

// oldest returns the position of the oldest late delta, or noPosition.
func (s *lateSet) oldest() uint64 {
	oldest := s.all
	for _, pos := range s.byVariable {
		oldest = min(oldest, pos)
	}

	return oldest
}

// LateDeltas tracks the late deltas that may have to be republished. Its lock comes before that of the queue.
type LateDeltas struct {
	cfg       *Config
	queue     *queue
	table     *table
	position  *position
	hasGlobal bool // whether the build has any variable to track

	mu      sync.Mutex
	pending lateSet
	stored  uint64 // the position that was last queued for lateKey, or noPosition
}

func newLateDeltas(cfg *Config, q *queue, t *table, p *position, stored uint64) *LateDeltas {
	l := &LateDeltas{cfg: cfg, queue: q, table: t, position: p, pending: lateSet{all: stored}, stored: stored}
	for kind := range cfg.Kinds {
		l.hasGlobal = l.hasGlobal || l.tracks(kind)
	}

	return l
}

// tracks reports whether a region can lose all replicas of the global variables of a kind, and keep its ledger.
func (l *LateDeltas) tracks(kind string) bool {
	k := l.cfg.Kinds[kind].Variable()

	return k != nil && k.Global && k.Replicas != wire.Everywhere
}

// note records the deltas of the ledger from a position on, if they are late. viewMarker is the number of the last view that the
// ledger has recorded before them (ledger_marks.go). It must be called before they are queued.
func (l *LateDeltas) note(p *placement, pos, viewMarker uint64, deltas []Delta) {
	if !l.hasGlobal || viewMarker != unknownViewMarker && viewMarker >= p.subEpochs.wantedViewMarker() && !l.cfg.isReplaying(p) {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for _, d := range deltas {
		if l.tracks(d.Variable.Kind()) {
			l.pending.add(d.Variable, pos)
			l.store(min(l.stored, pos))
		}
	}
}

// store queues the position of the oldest late delta for the store, unless it is unchanged. The caller holds mu. A queue that
// refuses the record also refuses the deltas.
func (l *LateDeltas) store(oldest uint64) {
	if oldest == l.stored {
		return
	}

	l.stored = oldest
	_ = l.queue.put(&entry{late: binary.BigEndian.AppendUint64(nil, oldest)}, false)
}

// take removes and returns the pending set. It returns false if that is empty. The caller must then not call finish.
func (l *LateDeltas) take() (taken lateSet, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	taken = l.pending
	l.pending = lateSet{all: noPosition}

	return taken, l.stored != noPosition
}

// finish ends the work that take has begun. The variables of both arguments become pending again.
func (l *LateDeltas) finish(undecided lateSet, unsent map[wire.ID]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, more := range []map[wire.ID]uint64{unsent, l.pending.byVariable} {
		for id, pos := range more {
			undecided.add(id, pos)
		}
	}

	l.pending = undecided
	l.store(undecided.oldest())
}

// extractUpTo removes from a set the variables that have had a late delta at or before a position, and returns them.
func (l *LateDeltas) extractUpTo(s *lateSet, pos uint64) map[wire.ID]uint64 {
	if s.all <= pos {
		for id := range l.table.ids {
			if l.tracks(id.Kind()) {
				s.add(id, s.all)
			}
		}
		s.all = noPosition
	}

	extracted := map[wire.ID]uint64{}
	for id, oldest := range s.byVariable {
		if oldest <= pos {
			extracted[id] = oldest
			delete(s.byVariable, id)
		}
	}

	return extracted
}

// Loss is what a region knows about lost replicas of its global variables.
type Loss struct {
	// UpTo is the position of the ledger up to which writes may have been lost, or 0.
	UpTo uint64
	// MayGrow is set if later writes may be lost too, and that has not been recorded yet.
	MayGrow bool
	// AsOf is a position that includes everything that was committed before the Loss was asked for.
	AsOf uint64
}

// Republisher is what [LateDeltas.Republish] needs from its silo.
type Republisher interface {
	// Loss returns the region's current knowledge.
	Loss(ctx context.Context) (Loss, error)
	// Append commits the command to the ledger.
	Append(ctx context.Context, c commit.Republish) error
}

// Republish appends this silo's copies of global variables to the region's log, if they may have writes that the region had lost.
// It does nothing unless the silo has applied late deltas. One goroutine calls it periodically. After an error, the next call
// continues with the variables that are left.
func (l *LateDeltas) Republish(ctx context.Context, r Republisher) error {
	late, ok := l.take()
	if !ok {
		return nil
	}

	var due map[wire.ID]uint64
	defer func() { l.finish(late, due) }()

	loss, err := r.Loss(ctx)
	if err != nil {
		return err
	}

	due = l.extractUpTo(&late, loss.UpTo)
	if !loss.MayGrow {
		late = lateSet{all: noPosition}
	}
	if len(due) == 0 {
		return nil
	}

	if !l.position.await(ctx, loss.AsOf) {
		return fmt.Errorf("silo %s is behind the ledger of its region", l.cfg.Self)
	}

	return l.republishCopies(ctx, r, due)
}

// republishCopies appends the local copies of variables, in batches that fit into a message. It removes each variable from pending
// once all its chunks are committed.
func (l *LateDeltas) republishCopies(ctx context.Context, r Republisher, pending map[wire.ID]uint64) error {
	limit := min(maxRepublishBytes, l.cfg.Limit/4)
	var batch []commit.GlobalChange
	var completed []wire.ID // the variables that have no chunk after the batch
	size := 0

	flush := func() error {
		if len(batch) > 0 {
			if err := r.Append(ctx, commit.Republish{Changes: batch}); err != nil {
				return err
			}
		}

		for _, id := range completed {
			delete(pending, id)
		}

		batch = nil
		completed = nil
		size = 0

		return nil
	}

	for id := range pending {
		chunks, err := l.chunksOfCopy(id, limit)
		if err != nil {
			return err
		}

		for chunk := range chunks {
			change := commit.GlobalChange{Variable: id, Delta: chunk}
			if size+change.Size() > limit {
				if err := flush(); err != nil {
					return err
				}
			}

			if len(chunk) > 0 {
				batch = append(batch, change)
				size += change.Size()
			}
		}

		completed = append(completed, id)
	}

	return flush()
}

// chunksOfCopy returns the local copy of a variable, as deltas of about limit bytes.
func (l *LateDeltas) chunksOfCopy(id wire.ID, limit int) (chunks iter.Seq[[]byte], err error) {
	v := l.table.peek(id)
	if v == nil {
		return func(func([]byte) bool) {}, l.table.err()
	}

	v.use(func(o wire.Object) { chunks, err = o.Pieces(nil, limit) })

	return chunks, err
}

// oldestLate returns the stored position of the oldest late delta, or noPosition. A release that does not know this record leaves
// it unchanged.
func (s *store) oldestLate() (uint64, error) {
	b, closer, err := s.db.Get(lateKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return noPosition, nil
	}
	if err != nil {
		return 0, &StoreError{Dir: s.dir, What: "cannot read the position of its late deltas", Err: err}
	}
	defer closer.Close()

	var pos uint64
	_, err = binary.Decode(b, binary.BigEndian, &pos)
	if err != nil {
		return 0, &StoreError{Dir: s.dir, What: "cannot decode the position of its late deltas", Err: err}
	}

	return pos, nil
}
