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

// A caller that repeats a write (variable.Once) gives it an id, and sends every try to the same replica. demands.once is
// that id, and demands.again marks each try but the first. The replica serves one try of an id at a time (serve). It logs a
// receipt of the id in the same batch as the write, so a crash keeps both or neither. It makes no write whose receipt is
// queued or stored.
//
// Receipts are stored by generation, and the last two are kept. A generation ends after the silo has run for receiptTime, so
// neither a restart nor a wrong clock shortens it. Each receipt has that running time as its value.
//
// If a repetition lacks rights to a bounded counter, its refusal gets a receipt too. Otherwise an earlier try that is still
// on its way could take from the counter, after the caller was told that nothing was taken.

const (
	// receiptTime is longer than a write may be repeated, by more than a request takes.
	receiptTime = wire.OnceTime + 10*time.Minute
	// maxReceipt is the longest id, in bytes.
	maxReceipt = 32
	// renewable begins the id of a caller that takes a new one when a refusal says refusedForGood. Callers of earlier releases
	// keep theirs, and go on trying. Package variable has both texts too.
	renewable, refusedForGood = ".", "no earlier try will take anything"
)

// receipts are the ids of the writes that this store has made lately. Its lock is a leaf.
type receipts struct {
	mu           sync.Mutex
	generation   uint64
	began        time.Time
	queued       map[string]bool          // not durable yet
	serving      map[string]chan struct{} // closed when the write has its answer
	last, before filter                   // of the two generations
}

// filter is a Bloom filter with one hash. It saves most new ids a search of the store. Nil is empty.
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

// serve waits until no other try with that id is being served, and keeps others out until done is called. A refusal must not
// overtake a try that is borrowing rights.
func (r *receipts) serve(ctx context.Context, id string) (done func(), err error) {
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
			return nil, fmt.Errorf("%w: waiting for an earlier try: %w", wire.ErrUnknown, ctx.Err())
		}
	}
}

// hasReceipt says whether a write of that id was made.
func (w *writer) hasReceipt(id string) (bool, error) {
	r := w.receipts
	r.mu.Lock()
	queued, perhaps, generation := r.queued[id], r.last.mayHave(id) || r.before.mayHave(id), r.generation
	r.mu.Unlock()
	if queued || !perhaps {
		return queued, nil
	}
	return storeOf(w.store).has(receiptKey(generation, id), receiptKey(generation-1, id))
}

func receiptKey(generation uint64, id string) []byte {
	return append(binary.BigEndian.AppendUint64(slices.Clone(receiptsFrom), generation), id...)
}

// loadReceipts continues the last generation that is stored.
func (s *store) loadReceipts(r *receipts) error {
	r.serving, r.queued = map[string]chan struct{}{}, map[string]bool{}
	ran := map[uint64]uint64{} // by generation
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: receiptsFrom, UpperBound: receiptsTo})
	if err == nil {
		r.generation = 1
		for ok := it.First(); ok && len(it.Key()) > 8; ok = it.Next() {
			// A key is one byte of receiptsFrom, eight of the generation, and the id. Both generations go into the one
			// filter.
			r.last.add(string(it.Key()[9:]))
			r.generation = binary.BigEndian.Uint64(it.Key()[1:])
			seconds, _ := binary.Uvarint(it.Value())
			ran[r.generation] = max(ran[r.generation], seconds)
		}
		r.began = time.Now().Add(-time.Duration(ran[r.generation]) * time.Second)
		err = it.Close()
	}
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read the ids of writes", Err: err}
	}
	return nil
}

// refusalOf returns the name of the receipt for the refusal of a write. It is longer than any id.
func refusalOf(id string) string { return id + strings.Repeat("!", maxReceipt+1) }

// mutateOnce is mutate for a write that may have an id. The caller has called receipts.serve for the id. Once a repetition was
// refused for lack of rights, all tries are.
func (ln *lender) mutateOnce(ctx context.Context, t target, op []byte, d demands) (delta []byte, err error) {
	if len(d.once) > maxReceipt {
		return nil, fmt.Errorf("variable %v: %w: the id of a write has more than %d bytes", t.id, wire.ErrTooLarge, maxReceipt)
	}
	// Only bounded counters get receipts of refusals, and only for callers that can take a new id afterwards.
	if _, lends := t.kind.Lattice.(wire.LendingLattice); !lends || !strings.HasPrefix(d.once, renewable) || ln.cfg.hooks.ignoreDemands.On() {
		return ln.mutate(ctx, t, op, d.once)
	}
	refused, err := ln.writer.hasReceipt(refusalOf(d.once))
	switch {
	case err != nil:
		return nil, err
	case refused:
		// Make the error again by a trial, whose delta is dropped.
		_, _, err = t.kind.Lattice.Effect(trialActor, nil, op) // that actor has no rights
		err = fmt.Errorf("variable %v: an earlier try was refused: %w", t.id, firstOf(err, &crdt.NoRights{}))
	default:
		delta, err = ln.mutate(ctx, t, op, d.once)
	}
	if d.again && errors.As(err, new(*crdt.NoRights)) {
		if failure := ln.writer.logRefusal(ctx, d.once); failure != nil { // not wrapped: it may say that something was not executed
			return nil, fmt.Errorf("variable %v: %w: an earlier try may still arrive: %v", t.id, wire.ErrUnknown, failure)
		}
		err = fmt.Errorf("%w; %s", err, refusedForGood)
	}
	return delta, err
}

// logRefusal returns when the receipt of a refusal is durable.
func (w *writer) logRefusal(ctx context.Context, id string) error {
	e := &entry{receipt: refusalOf(id), done: make(chan error, 1)}
	w.receipts.await(e.receipt)
	if err := w.queue.put(e, false); err != nil {
		w.receipts.written(e.receipt)
		return err
	}
	return w.queue.wait(ctx, e)
}

// enqueueOnce is enqueue for a write with an id, for which the caller has called receipts.serve. If the write was made
// before, it queues only a marker, so that the caller waits until the first try is durable.
func (w *writer) enqueueOnce(v *variable, op []byte, at *placement, id string, a *admission) (*entry, error) {
	made, err := w.hasReceipt(id)
	if err != nil {
		return nil, err
	}
	if made && !w.cfg.hooks.ignoreDemands.On() {
		e := &entry{done: make(chan error, 1)}
		return e, w.queue.put(e, false)
	}
	w.receipts.await(id)
	e, err := w.enqueue(v, op, at, id, a)
	if e == nil {
		w.receipts.written(id)
	}
	return e, err
}

// writeReceipt adds a receipt to a batch, and drops a generation if that is due.
func writeReceipt(b *pebble.Batch, r *receipts, id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.began) > receiptTime {
		_ = b.DeleteRange(receiptsFrom, receiptKey(r.generation, ""), nil)
		r.generation, r.began = r.generation+1, time.Now()
		r.last, r.before = nil, r.last
	}
	r.last.add(id)
	_ = b.Set(receiptKey(r.generation, id), binary.AppendUvarint(nil, uint64(time.Since(r.began)/time.Second)), nil)
}

// await notes that a receipt waits for the disk.
func (r *receipts) await(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued[id] = true
}

// written notes that a receipt does not wait for the disk any more.
func (r *receipts) written(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.queued, id)
}
