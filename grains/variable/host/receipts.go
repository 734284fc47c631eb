package host

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller that may retry a write (variable.Once) gives it an idempotency id, and sends every attempt to the same replica.
// guarantees.once is that id, and guarantees.again marks every attempt except the first. The replica serves one attempt per id at a
// time (acquire). It logs a receipt, which is a record of the id, in the same batch as the write, so a crash keeps both or neither.
// It skips any write whose receipt is already queued or stored.
//
// Receipts are stored by generation, which is a numbered period of time, and the last two generations are kept. A generation ends
// after the silo has run for generationLength, so neither a restart nor a wrong clock shortens it. Each receipt has that running
// time as its value.
//
// If a retry lacks rights to a bounded counter, its refusal gets a receipt too. Otherwise an earlier attempt that is still in
// flight could subtract from the counter after the caller was told that nothing was subtracted.

const (
	// generationLength exceeds the time for which a write may be retried by more than the duration of a request.
	generationLength = wire.OnceTime + 10*time.Minute
	// maxReceipt is the maximum length of an id, in bytes.
	maxReceipt = 32
	// renewableIDPrefix begins the ids of callers that switch to a new id when a refusal contains finalRefusalText,
	// which marks the refusal as final. Callers of earlier releases keep their id, and continue to retry. Package variable has
	// the same two strings.
	renewableIDPrefix, finalRefusalText = ".", "no earlier try will take anything"
)

// receipts holds the ids of the writes that this store has made recently. Its lock is a leaf.
type receipts struct {
	mu                sync.Mutex
	generation        uint64
	generationStart   time.Time
	queued            map[string]bool          // the receipts that are not durable yet
	serving           map[string]chan struct{} // each channel is closed when its attempt has been answered
	current, previous filter                   // the filters of the two generations
}

// filter is a Bloom filter with one hash function. It saves a store lookup for most new ids. A nil filter is empty.
type filter []byte

const filterBits = 1 << 24

func (f *filter) add(id string) {
	if *f == nil {
		*f = make(filter, filterBits/8)
	}
	bit := xxh3.HashString(id) % filterBits
	(*f)[bit/8] |= 1 << (bit % 8)
}

func (f filter) mayHave(id string) bool {
	bit := xxh3.HashString(id) % filterBits
	return f != nil && f[bit/8]&(1<<(bit%8)) != 0
}

// acquire waits until no other attempt with the id is being served, and excludes other attempts until done is called. This
// prevents a refusal from overtaking an attempt that is still borrowing rights.
func (r *receipts) acquire(ctx context.Context, id string) (done func(), err error) {
	for own := make(chan struct{}); ; {
		r.mu.Lock()
		other := r.serving[id]
		if other == nil {
			r.serving[id] = own
		}
		r.mu.Unlock()

		if other == nil {
			return func() {
				r.mu.Lock()
				defer r.mu.Unlock()
				delete(r.serving, id)
				close(own)
			}, nil
		}

		select {
		case <-other:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: waiting for an earlier attempt: %w", wire.ErrUnknown, ctx.Err())
		}
	}
}

// hasReceipt reports whether a write with the given id was made.
func (w *writer) hasReceipt(id string) (bool, error) {
	r := w.receipts
	r.mu.Lock()
	queued, mayExist, generation := r.queued[id], r.current.mayHave(id) || r.previous.mayHave(id), r.generation
	r.mu.Unlock()

	if queued || !mayExist {
		return queued, nil
	}

	return storeOf(w.store).has(receiptKey(generation, id), receiptKey(generation-1, id))
}

func receiptKey(generation uint64, id string) []byte {
	return append(binary.BigEndian.AppendUint64(slices.Clone(receiptsFrom), generation), id...)
}

// loadReceipts continues the last generation that is stored.
func (s *store) loadReceipts(r *receipts) error {
	r.serving = map[string]chan struct{}{}
	r.queued = map[string]bool{}
	uptimes := map[uint64]uint64{} // the running time in seconds, by generation
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: receiptsFrom, UpperBound: receiptsTo})
	if err == nil {
		r.generation = 1
		for ok := it.First(); ok && len(it.Key()) > 8; ok = it.Next() {
			// A key consists of one byte of receiptsFrom, eight bytes of the generation, and the id. Both generations go into the
			// same filter.
			r.current.add(string(it.Key()[9:]))
			r.generation = binary.BigEndian.Uint64(it.Key()[1:])
			seconds, _ := binary.Uvarint(it.Value())
			uptimes[r.generation] = max(uptimes[r.generation], seconds)
		}

		r.generationStart = time.Now().Add(-time.Duration(uptimes[r.generation]) * time.Second)
		err = it.Close()
	}

	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read the ids of writes", Err: err}
	}

	return nil
}

// refusalReceiptID returns the name of the receipt for the refusal of a write. It is longer than any id.
func refusalReceiptID(id string) string { return id + strings.Repeat("!", maxReceipt+1) }

// mutateOnce is like mutate, for a write that may have an id. The caller has called receipts.acquire for the id. Once a retry has
// been refused for lack of rights, all further attempts are refused too.
func (rm *rightsManager) mutateOnce(ctx context.Context, t target, op []byte, d guarantees) (delta []byte, err error) {
	if len(d.once) > maxReceipt {
		return nil, fmt.Errorf("variable %v: %w: the id of a write has more than %d bytes", t.id, wire.ErrTooLarge, maxReceipt)
	}

	// Only bounded counters get receipts of refusals, and only for callers that can switch to a new id afterwards.
	if _, isBounded := t.kind.Lattice.(wire.LendingLattice); !isBounded || !strings.HasPrefix(d.once, renewableIDPrefix) || rm.cfg.hooks.ignoreGuarantees.On() {
		return rm.mutate(ctx, t, op, d.once)
	}

	refused, err := rm.writer.hasReceipt(refusalReceiptID(d.once))
	switch {
	case err != nil:
		return nil, err
	case refused:
		// Recreate the error with a dry run, whose delta is discarded.
		_, _, err = t.kind.Lattice.Effect(dryRunActor, nil, op) // that actor has no rights
		err = fmt.Errorf("variable %v: an earlier attempt was refused: %w", t.id, firstError(err, &crdt.NoRights{}))
	default:
		delta, err = rm.mutate(ctx, t, op, d.once)
	}

	if d.again && errors.As(err, new(*crdt.NoRights)) {
		if failure := rm.writer.logRefusal(ctx, d.once); failure != nil { // not wrapped, because the failure may be a wire.ErrNotExecuted
			return nil, fmt.Errorf("variable %v: %w: an earlier attempt may still arrive: %v", t.id, wire.ErrUnknown, failure)
		}
		err = fmt.Errorf("%w; %s", err, finalRefusalText)
	}

	return delta, err
}

// logRefusal stores the receipt of a refusal, and waits until it is durable.
func (w *writer) logRefusal(ctx context.Context, id string) error {
	e := &entry{receipt: refusalReceiptID(id), done: make(chan error, 1)}
	w.receipts.markQueued(e.receipt)
	if err := w.queue.put(e, false); err != nil {
		w.receipts.unmarkQueued(e.receipt)
		return err
	}

	return w.queue.wait(ctx, e)
}

// enqueueOnce is like enqueue, for a write with an id, for which the caller has called receipts.acquire. If the write was already
// made, it queues only a barrier, so that the caller waits until the first attempt is durable.
func (w *writer) enqueueOnce(v *variable, op []byte, p *placement, id string, a *admission) (*entry, error) {
	isDuplicate, err := w.hasReceipt(id)
	if err != nil {
		return nil, err
	}

	if isDuplicate && !w.cfg.hooks.ignoreGuarantees.On() {
		e := &entry{done: make(chan error, 1)}
		return e, w.queue.put(e, false)
	}

	w.receipts.markQueued(id)
	e, err := w.enqueue(v, op, p, id, a)
	if e == nil {
		w.receipts.unmarkQueued(id)
	}

	return e, err
}

// writeReceipt adds a receipt to a batch, and drops a generation if that is due.
func writeReceipt(b *pebble.Batch, r *receipts, id string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if time.Since(r.generationStart) > generationLength {
		_ = b.DeleteRange(receiptsFrom, receiptKey(r.generation, ""), nil)
		r.generation = r.generation + 1
		r.generationStart = time.Now()
		r.current, r.previous = nil, r.current
	}

	r.current.add(id)
	_ = b.Set(receiptKey(r.generation, id), binary.AppendUvarint(nil, uint64(time.Since(r.generationStart)/time.Second)), nil)
}

// markQueued records that a receipt is waiting for the disk.
func (r *receipts) markQueued(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued[id] = true
}

// unmarkQueued records that a receipt is no longer waiting for the disk.
func (r *receipts) unmarkQueued(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.queued, id)
}
