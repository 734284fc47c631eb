package host

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// batchBytes is the size at which a batch is closed although more waits.
	batchBytes = 4 << 20
	// queueBytes is what may wait before Apply does.
	queueBytes = 32 << 20
)

// queue is what waits for the disk, in two lines, each in its order. Each batch takes from both, so that what thousands
// of variables bring from other replicas does not stand before the write of a client.
type queue struct {
	mu      sync.Mutex
	changed sync.Cond
	entries []*entry
	bulk    []*entry
	bytes   int   // of both
	busy    bool  // a batch was taken and is not done
	rest    bool  // there is something to put to rest
	closed  error // why nothing more is taken

	parting atomic.Bool // writers are refused; set under mu

	halted context.Context // ends when nobody is to wait for the disk any more
	halt   context.CancelCauseFunc
}

// entry is one thing that waits for the disk.
type entry struct {
	variable  *variable // nil: nothing to write but settled, only to be told when all before in its line is durable
	delta     []byte
	alone     summary    // of delta as a state, if it may stay encoded: see packed.go
	own       []byte     // nil: unchanged
	receipt   string     // the id of the write; "": it has none
	ticket    uint64     // the machine's, for what it has joined already; 0: to be joined when durable
	repaired  bool       // others have it: it is not sent to them, and passes find where that is wrong
	original  bool       // it is a write that begins here: no other replica or ledger has it
	applied   bool       // it is from the ledger, which the other replicas apply, too
	replayed  bool       // it needs no fsync of its own: see write
	logs      bool       // what is unlogged is to be written with it
	merged    bool       // it was unlogged: its variable shows it, and watchers were told
	settled   []byte     // who kept variables when all was heard; nil: unchanged
	at        *placing   // by which a writer found this silo to be a replica; nil: nobody asked
	displaced bool       // another silo keeps it, which may lack this: it is handed over
	done      chan error // told once; nil: nobody waits. Capacity 1.
	pos       uint64     // of the ledger, of whose entry there this is the last; 0: of none
	bulk      bool       // other replicas have it, and no writer waits for it: it stands in a line of its own

	then func() error // is called after its batch; an error fails the host

	later   bool   // it stays unlogged
	seq     uint64 // in the variable's log
	novelty []byte
	err     error
}

func (e *entry) size() int { return len(e.delta) + len(e.own) + len(e.settled) + 64 }

func newQueue() *queue {
	q := &queue{}
	q.changed.L = &q.mu
	q.halted, q.halt = context.WithCancelCause(context.Background())
	return q
}

// put adds an entry, or says why nothing is taken any more. Where it may wait it does so while the queue
// is full.
func (q *queue) put(e *entry, wait bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for wait && q.bytes > queueBytes && q.closed == nil {
		q.changed.Wait()
	}
	if q.closed != nil {
		return q.closed
	}
	if q.parting.Load() && e.original {
		return errParting
	}
	line := &q.entries
	if e.bulk {
		line = &q.bulk
	}
	*line = append(*line, e)
	q.bytes += e.size()
	q.changed.Broadcast()
	return nil
}

// tell has the next batch say that there is something to put to rest. Nobody waits for that.
func (q *queue) tell() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.rest = q.closed == nil
	q.changed.Broadcast()
}

// take waits for entries and returns those of the next batch, and whether there is something to put to rest; neither when
// the queue is closed and empty. The batch that was taken before is done.
func (q *queue) take(bulkLimit int) (all []*entry, rest bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.busy = false
	for len(q.entries)+len(q.bulk) == 0 && !q.rest && q.closed == nil {
		q.changed.Wait()
	}
	rest, q.rest = q.rest, false
	batch, size := first(&q.entries, batchBytes)
	bulk, more := first(&q.bulk, max(size, bulkLimit))
	q.bytes -= size + more
	q.busy = len(batch)+len(bulk) > 0
	q.changed.Broadcast()
	return append(batch, bulk...), rest
}

// first takes the first entries of a line, up to that many bytes.
func first(line *[]*entry, limit int) (taken []*entry, size int) {
	n := 0
	for n < len(*line) && size < limit {
		size += (*line)[n].size()
		n++
	}
	taken, *line = (*line)[:n:n], (*line)[n:]
	return taken, size
}

// part refuses writers from now on. It still takes what the ledger and other replicas bring.
func (q *queue) part() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.parting.Store(true)
}

// close refuses what comes from now on.
func (q *queue) close(why error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.closed = why
	}
	q.changed.Broadcast()
}

// open says whether entries are taken.
func (q *queue) open() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed == nil
}

// idle says whether nothing waits and nothing is being written.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.entries)+len(q.bulk) == 0 && !q.busy
}

// durable returns when all entries that were queued before are durable.
func (q *queue) durable(ctx context.Context) error {
	lines := []*entry{{done: make(chan error, 1)}, {done: make(chan error, 1), bulk: true}}
	for _, e := range lines {
		if err := q.put(e, false); err != nil {
			return err
		}
	}
	return firstOf(q.wait(ctx, lines[0]), q.wait(ctx, lines[1]))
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

// betweenBatches has the goroutine that commits call f, and waits for that.
func (q *queue) betweenBatches(f func() error) error {
	e := &entry{then: f, replayed: true, done: make(chan error, 1)}
	if err := q.put(e, false); err != nil {
		return err
	}
	return q.wait(context.Background(), e)
}
