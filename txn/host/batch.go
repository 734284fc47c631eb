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

// This file is group commit for the saves of grains. States.Save calls batcher.write on the grain's goroutine, with one
// batcher for each ledger. While a batch is on its way, further saves collect in the next one. A sender goroutine submits
// each batch as one decision, and ends when none waits.

const (
	// batchBytes bounds a batch. It fits a message between silos whatever their MaxMessage is.
	batchBytes = 48 << 10
	// saveOverhead is the most that a save adds to a decision beside its names and its value.
	saveOverhead = 96
)

// save writes one record, if the record and the claim of its slot still have the versions that were read. Reading the claim
// makes the save fail once another silo has claimed the slot.
type save struct {
	slot          *claim
	claim, record commit.Read
	write         commit.Write
}

func (s save) size() int {
	grain := s.record.Key.Grain
	return saveOverhead + 3*len(grain.Kind()) + 2*len(grain.Key()) + len(s.write.Value)
}

// batch is saves that share one decision.
type batch struct {
	number uint64
	reads  []commit.Read
	writes []commit.Write
	bytes  int
	savers sync.WaitGroup // that have not returned from wait

	done    chan struct{} // closed when the following are set
	version commit.Attempt
	err     error
}

// batchRead says which batch has read a claim last, and in which version.
type batchRead struct {
	batch   uint64
	version commit.Attempt
}

// add adds a save, unless the batch is full. The ledger refuses a batch that reads a claim or a record twice.
func (b *batch) add(s save) bool {
	if b.bytes+s.size() > batchBytes {
		return false
	}

	// The saves of one slot share one read of its claim.
	if read := (batchRead{b.number, s.claim.Version}); s.slot.read != read {
		s.slot.read, b.reads = read, append(b.reads, s.claim)
	}

	b.reads = append(b.reads, s.record)
	b.writes = append(b.writes, s.write)
	b.bytes += s.size()
	b.savers.Add(1)

	return true
}

// wait returns false if ctx ends before the batch is done.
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

// batcher is group commit for saves. A save that is alone leaves at once. The zero value is ready.
type batcher struct {
	mu      sync.Mutex
	waiting []*batch
	senders int
	made    uint64
	usual   int // saves of the largest recent batch
}

// write is [Coordinator.Write] for a save. One stale save makes its batch fail, so each is then tried alone.
func (q *batcher) write(ctx context.Context, c *Coordinator, s save) (commit.Attempt, error) {
	if tuning.Get().BatchSaves && s.size() <= batchBytes/4 && ctx.Err() == nil {
		b := q.join(c, s)
		if !b.wait(ctx) {
			return commit.Attempt{}, errors.Join(errUnanswered, context.Cause(ctx))
		}
		if !errors.Is(b.err, ErrStale) {
			return b.version, b.err
		}
	}

	return c.Write(ctx, []commit.Read{s.claim, s.record}, []commit.Write{s.write})
}

var errUnanswered = errors.New("the ledger has not answered yet, and may still store the value")

// inDoubt says whether a write that failed may take effect.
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

	q.made++
	b := &batch{number: q.made, reads: make([]commit.Read, 0, 2*q.usual), writes: make([]commit.Write, 0, q.usual)}
	b.done = make(chan struct{})
	b.add(s)
	q.waiting = append(q.waiting, b)
	if q.senders == 0 || len(q.waiting) > 1 { // a full batch gains nothing by waiting
		q.senders++
		go q.send(c)
	}

	return b
}

// send writes batches until none waits. They fail at once when the coordinator has stopped.
func (q *batcher) send(c *Coordinator) {
	for b := q.next(); b != nil; b = q.next() {
		b.version, b.err = c.writeOnce(b.reads, b.writes)
		close(b.done)
		// All are runnable, so this takes microseconds. Without it, busy grains split into two sets that take turns at the disk.
		b.savers.Wait()
	}
}

// next takes the oldest batch. After nil the caller is no sender any more.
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
	q.usual = max(len(b.writes), q.usual*7/8)

	return b
}
