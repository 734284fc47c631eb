package host

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/zeebo/xxh3"
)

// A write with an id is logged together with a receipt. Receipts are stored by generation, and the last two are kept. A
// generation ends after the silo has run for receiptTime, so neither a restart nor a wrong clock shortens it.

const (
	// receiptTime is longer than a write may be repeated, by more than a request takes.
	receiptTime = wire.OnceTime + 10*time.Minute
	// maxReceipt is the longest id, in bytes.
	maxReceipt = 32
)

// receipts are the ids of the writes that this store has made lately. Its lock comes before those of table and variables.
type receipts struct {
	mu           sync.Mutex
	generation   uint64
	began        time.Time
	queued       map[string]bool // not durable yet
	last, before filter          // of the two generations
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

// has says whether a write of that id was made. The caller holds mu.
func (r *receipts) has(s *store, id string) (bool, error) {
	if r.queued[id] || !r.last.mayHave(id) && !r.before.mayHave(id) {
		return r.queued[id], nil
	}
	return s.has(receiptKey(r.generation, id), receiptKey(r.generation-1, id))
}

func receiptKey(generation uint64, id string) []byte {
	return append(binary.BigEndian.AppendUint64(slices.Clone(receiptsFrom), generation), id...)
}

// load continues the last generation that is stored.
func (r *receipts) load(s *store) error {
	r.began, r.queued = time.Now(), map[string]bool{}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: receiptsFrom, UpperBound: receiptsTo})
	if err == nil {
		r.generation = 1
		for ok := it.First(); ok && len(it.Key()) > 8; ok = it.Next() {
			r.last.add(string(it.Key()[9:]))
			r.generation = binary.BigEndian.Uint64(it.Key()[1:])
		}
		err = it.Close()
	}
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read the ids of writes", Err: err}
	}
	return nil
}

// enqueueOnce is enqueue for a write with an id. For one that was made before it queues an entry without a change.
func (h *Host) enqueueOnce(v *variable, op []byte, at *placing, id string) (*entry, error) {
	r := &h.receipts
	r.mu.Lock()
	defer r.mu.Unlock()
	made, err := r.has(h.store, id)
	if err != nil {
		return nil, err
	}
	if made && !h.cfg.hooks.ignoreDemands {
		e := &entry{done: make(chan error, 1)}
		return e, h.queue.put(e, false)
	}
	e, err := h.enqueue(v, op, at, id)
	if e != nil {
		r.queued[id] = true
	}
	return e, err
}

// write adds a receipt to a batch, and drops a generation if that is due.
func (r *receipts) write(b *pebble.Batch, id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.began) > receiptTime {
		_ = b.DeleteRange(receiptsFrom, receiptKey(r.generation, ""), nil)
		r.generation, r.began = r.generation+1, time.Now()
		r.last, r.before = nil, r.last
	}
	r.last.add(id)
	_ = b.Set(receiptKey(r.generation, id), nil, nil)
}

// written notes that the store has a receipt.
func (r *receipts) written(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.queued, id)
}
