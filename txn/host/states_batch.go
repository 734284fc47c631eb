package host

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements group commit for saves, the writes of grains' durable state outside of transactions. States.Save calls
// batcher.write on the grain's goroutine, with one batcher for each ledger. While a batch is in flight, further saves collect in
// the next one. A sender goroutine submits each batch as one decision, and ends when no batch is waiting.

const (
	// maxBatchBytes limits the size of a batch. A batch of that size fits into a message between silos whatever their MaxMessage
	// is.
	maxBatchBytes = 48 << 10
	// saveOverhead is the maximum number of bytes that a save adds to a decision besides its names and its value.
	saveOverhead = 96
)

// save writes one record, if the record and the claim of its slot (see [States]) still have the versions that were read. Reading
// the claim makes the save fail once another silo has claimed the slot.
type save struct {
	slotClaim             *claim
	claimRead, recordRead commit.Read
	write                 commit.Write
}

func (s save) size() int {
	grain := s.recordRead.Key.Grain
	return saveOverhead + 3*len(grain.Kind()) + 2*len(grain.Key()) + len(s.write.Value)
}

// batch is a group of saves that share one decision.
type batch struct {
	number uint64
	reads  []commit.Read
	writes []commit.Write
	bytes  int
	savers sync.WaitGroup // counts the callers that have not returned from wait

	done    chan struct{} // closed when version and err are set
	version commit.Attempt
	err     error
}

// batchRead records which batch last read a claim, and in which version.
type batchRead struct {
	batch   uint64
	version commit.Attempt
}

// add adds a save, unless the batch is full. The ledger refuses a batch that reads a claim or a record twice.
func (b *batch) add(s save) bool {
	if b.bytes+s.size() > maxBatchBytes {
		return false
	}

	// The saves of one slot share one read of its claim.
	if read := (batchRead{b.number, s.claimRead.Version}); s.slotClaim.lastBatchRead != read {
		s.slotClaim.lastBatchRead, b.reads = read, append(b.reads, s.claimRead)
	}

	b.reads = append(b.reads, s.recordRead)
	b.writes = append(b.writes, s.write)
	b.bytes += s.size()
	b.savers.Add(1)

	return true
}

// wait waits until the batch is done. It returns false if ctx ends first.
func (b *batch) wait(ctx context.Context) bool {
	defer b.savers.Done()

	select {
	case <-b.done:
		return true
	default:
	}

	select {
	case <-b.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// batcher implements group commit for saves. A lone save is sent immediately. The zero value is ready to use.
type batcher struct {
	mu          sync.Mutex
	waiting     []*batch
	senders     int
	batchCount  uint64
	typicalSize int // the number of saves in the largest recent batch
}

// write is [Coordinator.Write] for a save. One stale save makes its batch fail, so each save is then retried alone.
func (q *batcher) write(ctx context.Context, c *Coordinator, s save) (commit.Attempt, error) {
	if tuning.Get().BatchSaves && s.size() <= maxBatchBytes/4 && ctx.Err() == nil {
		b := q.join(c, s)
		if !b.wait(ctx) {
			return commit.Attempt{}, errors.Join(errUnanswered, context.Cause(ctx))
		}
		if !errors.Is(b.err, ErrStale) {
			return b.version, b.err
		}
	}

	return c.Write(ctx, []commit.Read{s.claimRead, s.recordRead}, []commit.Write{s.write})
}

var errUnanswered = errors.New("the ledger has not answered yet, and may still store the value")

// inDoubt reports whether a write that failed may still take effect.
func inDoubt(err error) bool {
	return errors.Is(err, errUnanswered) || errors.As(err, new(*wire.InDoubt))
}

// join puts a save into the last batch that waits, or into a new one.
func (q *batcher) join(c *Coordinator, s save) *batch {
	q.mu.Lock()
	defer q.mu.Unlock()

	if n := len(q.waiting); n > 0 && q.waiting[n-1].add(s) {
		return q.waiting[n-1]
	}

	q.batchCount++
	b := &batch{number: q.batchCount, reads: make([]commit.Read, 0, 2*q.typicalSize), writes: make([]commit.Write, 0, q.typicalSize)}
	b.done = make(chan struct{})
	b.add(s)
	q.waiting = append(q.waiting, b)
	if q.senders == 0 || len(q.waiting) > 1 { // a full batch gains nothing by waiting
		q.senders++
		go q.send(c)
	}

	return b
}

// send writes batches until no batch is waiting. They fail immediately when the coordinator has stopped.
func (q *batcher) send(c *Coordinator) {
	for b := q.next(); b != nil; b = q.next() {
		b.version, b.err = c.writeOnce(b.reads, b.writes)
		close(b.done)
		// All savers are runnable, so this wait takes microseconds. Without it, busy grains split into two sets whose batches
		// alternate at the disk.
		b.savers.Wait()
	}
}

// next removes and returns the oldest batch. If it returns nil, the caller is no longer counted as a sender.
func (q *batcher) next() *batch {
	runtime.Gosched() // grains that the last batch has woken may save again
	q.mu.Lock()
	defer q.mu.Unlock()

	if len(q.waiting) == 0 {
		q.senders--
		return nil
	}

	b := q.waiting[0]
	q.waiting[0], q.waiting = nil, q.waiting[1:]
	q.typicalSize = max(len(b.writes), q.typicalSize*7/8)

	return b
}
