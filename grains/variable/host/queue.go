package host

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// All deltas pass through the queue on their way to the store: local writes, deltas of the ledger, and deltas of other replicas.
// The committer (committer.go) takes them in batches, so that many share one fsync. An entry's flags tell the committer where the
// delta came from, and hence whether to join it, sync it and relay it. An entry without a delta is a barrier. By waiting for it, a
// caller learns that all earlier entries of its list are done.

const (
	// maxBatchBytes is the size at which a batch is closed, even if more entries are waiting.
	maxBatchBytes = 4 << 20
	// maxQueueBytes is the size of the queue above which Apply blocks.
	maxQueueBytes = 32 << 20
)

// queue holds the entries that are waiting to be written to disk. Any goroutine may add to it, and the committer takes batches.
// It has two ordered lists: bulk for the deltas that other replicas send, and entries for the rest. Each batch takes from both,
// so that a client's write does not wait behind thousands of fetched variables. Its lock is a leaf.
type queue struct {
	// joinLock is replicator.mu. A goroutine that joins a delta of another replica holds it until that delta is queued.
	joinLock sync.Locker

	mu        sync.Mutex
	changed   sync.Cond
	entries   []*entry
	bulk      []*entry
	bytes     int   // the size of both lists
	busy      bool  // a batch was taken and is not done
	unloadDue bool  // some variables may be unloaded
	closed    error // the reason why no more entries are accepted, or nil

	self   view.SiloID
	frozen atomic.Bool // writers are refused: see departure.go; set under mu

	halted context.Context // cancelled when callers must stop waiting for the disk
	halt   context.CancelCauseFunc
}

// entry is one item that is waiting to be written to disk, usually a delta of a variable.
type entry struct {
	variable     *variable // nil for a barrier, which has no delta and is done when all earlier entries of its list are durable
	delta        []byte
	stateSummary summary    // the summary of delta as a state, if it may stay encoded: see variable_encoded.go
	writerState  []byte     // the variable's new writer state, or nil if it is unchanged
	receipt      string     // the idempotency id of the write, or ""
	noveltySeq   uint64     // the replica.Machine's number for a delta that it has already joined; if 0, the delta is joined once it is durable
	noRelay      bool       // other replicas are assumed to have the delta, so it is not sent to them; comparisons repair any that do not
	isLocalWrite bool       // the write originates here, so no other replica and no ledger has it
	fromLedger   bool       // the delta is from the ledger, which the other replicas apply too
	noSync       bool       // the entry needs no fsync of its own: see committer.write
	flush        bool       // the ledger's unlogged (not yet stored) deltas must be written with this entry
	wasUnlogged  bool       // the delta was unlogged, so it is already visible and watchers were notified
	storageSilos []byte     // the record for storageSilosKey, or nil if it is unchanged
	history      []byte     // the record for historyKey, or nil if it is unchanged
	late         []byte     // the record for lateKey (see global_late.go), or nil if it is unchanged
	placement    *placement // the placement under which this silo accepted the delta, or nil if none was checked
	handoverDue  bool       // this silo does not hold the variable, whose replicas may lack the delta
	done         chan error // receives the result once, and has capacity 1; nil if no caller waits
	pos          uint64     // on the last delta of a ledger entry, that entry's position; otherwise 0
	bulk         bool       // the delta is from another replica and no writer waits for it, so it goes into queue.bulk

	afterBatch func() error // called after the entry's batch; an error fails the host

	staysUnlogged bool   // the delta is joined, but not written yet: see ledger_unlogged.go
	seq           uint64 // the sequence number in the variable's log
	novelty       []byte // the part of delta that was new to the state
	err           error
}

func (e *entry) size() int {
	return len(e.delta) + len(e.writerState) + len(e.storageSilos) + len(e.history) + 64
}

func newQueue(self view.SiloID) *queue {
	q := &queue{self: self}
	q.changed.L = &q.mu
	q.halted, q.halt = context.WithCancelCause(context.Background())
	return q
}

// put adds an entry, or returns the reason why the queue no longer accepts it. If wait is set, it blocks while the queue is full.
func (q *queue) put(e *entry, wait bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	for wait && q.bytes > maxQueueBytes && q.closed == nil {
		q.changed.Wait()
	}

	if q.closed != nil {
		return q.closed
	}
	if q.frozen.Load() && e.isLocalWrite {
		return &NotCounted{e.variable.id, q.self}
	}

	list := &q.entries
	if e.bulk {
		list = &q.bulk
	}

	*list = append(*list, e)
	q.bytes += e.size()
	q.changed.Broadcast()

	return nil
}

// requestUnload makes the committer run the unloader after its next batch. It does not wait for that.
func (q *queue) requestUnload() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unloadDue = q.closed == nil
	q.changed.Broadcast()
}

// take waits for entries, and returns the next batch and whether the unloader is due. It returns neither when the queue is closed
// and empty. A call also signals that the previous batch is done.
func (q *queue) take(bulkLimit int) (all []*entry, unload bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.busy = false
	for len(q.entries)+len(q.bulk) == 0 && !q.unloadDue && q.closed == nil {
		q.changed.Wait()
	}

	unload = q.unloadDue
	q.unloadDue = false
	batch, size := takeFirst(&q.entries, maxBatchBytes)

	// Bulk entries may take as many bytes as the others have, and at least bulkLimit.
	bulk, bulkSize := takeFirst(&q.bulk, max(size, bulkLimit))
	q.bytes -= size + bulkSize
	q.busy = len(batch)+len(bulk) > 0
	q.changed.Broadcast()

	return append(batch, bulk...), unload
}

// takeFirst removes and returns the first entries of a list, until their size reaches limit bytes.
func takeFirst(list *[]*entry, limit int) (taken []*entry, size int) {
	n := 0
	for n < len(*list) && size < limit {
		size += (*list)[n].size()
		n++
	}

	taken = (*list)[:n:n]
	*list = (*list)[n:]
	return taken, size
}

// refuseWriters freezes the queue, which refuses local writes from then on. It still accepts deltas from the ledger and from
// other replicas.
func (q *queue) refuseWriters() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.frozen.Store(true)
}

// close makes the queue refuse all further entries.
func (q *queue) close(cause error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed == nil {
		q.closed = cause
	}

	q.changed.Broadcast()
}

// isOpen reports whether entries are accepted.
func (q *queue) isOpen() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed == nil
}

// isIdle reports whether no entry is queued or being written.
func (q *queue) isIdle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.entries)+len(q.bulk) == 0 && !q.busy
}

// putBulkBarrier queues a barrier behind all deltas of other replicas that are visible so far. A delta becomes visible before it is
// queued, so putBulkBarrier first waits for any running step of the state machine. The caller must not hold replicator.mu.
func (q *queue) putBulkBarrier() (*entry, error) {
	q.joinLock.Lock()
	defer q.joinLock.Unlock()
	e := &entry{done: make(chan error, 1), bulk: true}
	return e, q.put(e, false)
}

// awaitDurable returns once all entries that were queued before the call are durable, and so are all visible deltas of other
// replicas.
func (q *queue) awaitDurable(ctx context.Context) error {
	joined, err := q.putBulkBarrier()
	if err != nil {
		return err
	}

	others := &entry{done: make(chan error, 1)}
	if err := q.put(others, false); err != nil {
		return err
	}

	return firstError(q.wait(ctx, joined), q.wait(ctx, others))
}

// wait waits for an entry that is queued.
func (q *queue) wait(ctx context.Context, e *entry) error {
	select {
	case err := <-e.done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: waiting for the disk: %w", wire.ErrUnknown, ctx.Err())
	case <-q.halted.Done():
		return fmt.Errorf("%w: %w", wire.ErrUnknown, context.Cause(q.halted))
	}
}

// betweenBatches makes the committer call f, and waits for the result.
func (q *queue) betweenBatches(f func() error) error {
	e := &entry{afterBatch: f, noSync: true, done: make(chan error, 1)}
	if err := q.put(e, false); err != nil {
		return err
	}
	return q.wait(context.Background(), e)
}
