package host

import (
	"context"
	"errors"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// batchBytes bounds a batch. It fits a message between silos whatever their MaxMessage is.
	batchBytes = 48 << 10
	// saveOverhead is the most that a save adds to a decision beside its names and its value.
	saveOverhead = 96
	// batchesAtOnce is how many batches are on their way to the ledger: one fills while they are.
	batchesAtOnce = 2
)

// save writes one record, if the record and the claim of its slot have the versions that were read.
type save struct {
	claim, record commit.Read
	value         []byte
}

func (s save) size() int {
	grain := s.record.Key.Grain
	return saveOverhead + 3*len(grain.Kind()) + 2*len(grain.Key()) + len(s.value)
}

// batch is saves that share one decision.
type batch struct {
	read   map[commit.StateKey]commit.Attempt
	reads  []commit.Read
	writes []commit.Write
	bytes  int

	done    chan struct{} // closed when the following are set
	version commit.Attempt
	err     error
}

// add adds a save, unless the batch is full or the save contradicts one of it.
func (b *batch) add(s save) bool {
	claim, claimed := b.read[s.claim.Key]
	if _, twice := b.read[s.record.Key]; twice || claimed && claim != s.claim.Version || b.bytes+s.size() > batchBytes {
		return false
	}
	if !claimed {
		b.read[s.claim.Key], b.reads = s.claim.Version, append(b.reads, s.claim)
	}
	b.read[s.record.Key], b.reads = s.record.Version, append(b.reads, s.record)
	b.writes = append(b.writes, commit.Write{Key: s.record.Key, Value: s.value})
	b.bytes += s.size()
	return true
}

// batcher is group commit for saves. It has no timer: a save that is alone leaves at once. The zero value is ready.
type batcher struct {
	mu      sync.Mutex
	waiting []*batch
	senders int
}

// write is [Coordinator.Write] for a save. One stale save makes its batch fail, so each is then tried alone.
func (q *batcher) write(ctx context.Context, c *Coordinator, s save) (commit.Attempt, error) {
	if s.size() <= batchBytes/4 && ctx.Err() == nil {
		b := q.join(c, s)
		select {
		case <-b.done:
		case <-ctx.Done():
			return commit.Attempt{}, errors.Join(errUnanswered, context.Cause(ctx))
		}
		if len(b.writes) == 1 || !errors.Is(b.err, ErrStale) {
			return b.version, b.err
		}
	}
	return c.Write(ctx, []commit.Read{s.claim, s.record}, []commit.Write{{Key: s.record.Key, Value: s.value}})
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
	b := &batch{read: map[commit.StateKey]commit.Attempt{}, done: make(chan struct{})}
	b.add(s)
	q.waiting = append(q.waiting, b)
	if q.senders < batchesAtOnce || len(q.waiting) > 1 { // a full batch gains nothing by waiting
		q.senders++
		go q.send(c)
	}
	return b
}

// send writes batches until none waits. They fail at once when the coordinator has stopped.
func (q *batcher) send(c *Coordinator) {
	for b := q.next(); b != nil; b = q.next() {
		b.version, b.err = c.Write(c.life, b.reads, b.writes)
		close(b.done)
	}
}

// next takes the oldest batch. After nil the caller is no sender any more.
func (q *batcher) next() *batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.senders--
		return nil
	}
	b := q.waiting[0]
	q.waiting[0], q.waiting = nil, q.waiting[1:]
	return b
}
