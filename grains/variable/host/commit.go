package host

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// batchBytes is the size at which a batch is closed although more waits.
	batchBytes = 4 << 20
	// queueBytes is what may wait before Apply does.
	queueBytes = 32 << 20
	// bulkBytes is how much of what other replicas had before goes into a batch beside little else: a writer waits for
	// no more than that. See nextBulk.
	bulkBytes, leastBulkBytes = 32 << 10, 1 << 10
	// bulkTime is how long joining it may take, however fast the disk is.
	bulkTime = 200 * time.Microsecond
	// logMin is how long a variable's log may become whatever the size of its base.
	logMin = 4 << 10
	// publishAtOnce is how many entries are published before others may have the host's lock.
	publishAtOnce = 256
)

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
}

func newQueue() *queue {
	q := &queue{}
	q.changed.L = &q.mu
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

// commits writes what is queued, batch by batch, until the queue is closed.
func (h *Host) commits() {
	for bulk := bulkBytes; ; {
		batch, rest := h.queue.take(bulk)
		if len(batch) == 0 && !rest {
			return
		}
		if len(batch) > 0 {
			h.cfg.Views.Lull.Wrote()
		}
		began := time.Now()
		sync := len(batch) == 0 || slices.ContainsFunc(batch, func(e *entry) bool { return !e.replayed })
		batch = h.withUnlogged(batch, sync)
		h.skipDeleted(batch)
		err := h.write(batch, sync)
		writing := time.Since(began)
		if err != nil {
			h.fail(err)
			// The batch may be on the disk or not: what becomes of it is seen when the store is opened.
			err = fmt.Errorf("%w: %w", wire.ErrUnknown, err)
		} else {
			for _, e := range batch {
				if e.ticket != 0 {
					h.progress.received.Add(-1)
				}
			}
			h.publish(batch)
			if err := h.compact(batch); err != nil {
				h.fail(err)
			}
		}
		if len(batch) > 0 && batch[len(batch)-1].bulk {
			bulk = nextBulk(bulk, writing, time.Since(began)-writing)
		}
		if rest && err == nil {
			if err := h.putToRest(); err != nil {
				h.fail(err)
			}
		}
		for _, e := range batch {
			if e.then != nil && err == nil {
				if e.err = e.then(); e.err != nil {
					h.fail(e.err)
				}
			}
			if e.receipt != "" {
				h.receipts.written(e.receipt)
			}
			if e.done != nil {
				e.done <- firstOf(err, e.err)
			}
		}
	}
}

// nextBulk returns how many bytes from other replicas go into the next batch, so that joining them takes about as long as
// writing. Joining gets slower as a silo gets more variables, and a writer's wait should not grow with that.
func nextBulk(bytes int, writing, joining time.Duration) int {
	if joining > max(writing, bulkTime) {
		return max(bytes*3/4, leastBulkBytes)
	}
	return min(bytes*5/4, bulkBytes)
}

func firstOf(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// write makes a batch durable, with one fsync.
//
// Deltas of the ledger wait for the next fsync if their variable is on all silos. They count as durable: the ledger hands
// them over again after a crash, unless Durable has returned since. With fewer replicas, all of them could be removed
// while they are down, and the ledger would forget the deltas.
func (h *Host) write(batch []*entry, mustSync bool) error {
	b := storeOf(h).db.NewBatch()
	own := map[*variable][]byte{}
	for _, e := range batch {
		v := e.variable
		if e.settled != nil {
			_ = b.Set(keepersKey, e.settled, nil)
		}
		if e.receipt != "" {
			writeReceipt(b, &h.receipts, e.receipt)
		}
		if v == nil {
			continue
		}
		if v.rests.Load() { // since the entry was made
			v = h.table.make(v.id, v.lattice)
			e.variable = v
		}
		if e.later {
			continue
		}
		e.seq = v.next
		v.next++
		v.log += len(e.delta)
		v.touched = true
		v.large.Store(v.base+v.log > largeBytes)
		_ = b.Set(logKey(v.id, e.seq), e.delta, nil) // a batch in memory cannot fail
		if e.own != nil {
			own[v] = e.own // the last is the newest
		}
	}
	if !h.cfg.hooks.skipOwn.On() {
		for v, record := range own {
			_ = b.Set(part(v.id, partOwn), record, nil)
		}
	}
	if !mustSync {
		h.unsynced.Store(true)
		if b.Empty() {
			return firstOf(storeOf(h).err(), b.Close())
		}
		h.note(b, false)
		return storeOf(h).commit(b, pebble.NoSync)
	}
	if b.Empty() && !h.unsynced.Load() {
		return firstOf(storeOf(h).err(), b.Close())
	}
	h.unsynced.Store(false)
	durable := h.note(b, slices.ContainsFunc(batch, func(e *entry) bool { return e.original }))
	err := storeOf(h).sync(&h.progress, b)
	if err == nil {
		durable()
	}
	return err
}

// publish joins what is durable now, and tells the machine and watchers, in the order of the batch.
func (h *Host) publish(batch []*entry) {
	for _, e := range batch {
		if e.variable == nil || e.ticket != 0 || e.merged {
			continue
		}
		if e.novelty, e.err = e.join(); e.err != nil {
			// It joined into an empty state before it was queued. It is taken back: a record that does
			// not join would keep the store from being opened.
			e.err = fmt.Errorf("variable %v: a delta that was logged does not join: %w", e.variable.id, e.err)
			h.logger.Error("variable: delta refused", "variable", e.variable.id.String(), "error", e.err)
		}
		if e.later && e.err == nil {
			h.unlogged.addJoined(e.variable, e.delta)
		}
		if e.own != nil {
			e.variable.joined = e.own
		}
	}
	for _, e := range batch {
		if e.pos != 0 {
			h.position.reach(&h.position.joined, e.pos)
		}
	}
	h.mu.Lock()
	now := h.placing.Load()
	for i, e := range batch {
		if i%publishAtOnce == publishAtOnce-1 {
			h.mu.Unlock()
			h.mu.Lock()
			now = h.placing.Load()
		}
		if e.displaced || e.at != nil && e.at != now && !now.holds(h.cfg.Kinds[e.variable.id.Kind()].Variable(), e.variable.id) {
			h.handDisplaced() // the view came in between
		}
		switch {
		case e.ticket != 0:
			if i+1 == len(batch) || batch[i+1].ticket == 0 {
				h.step(replica.Logged{Ticket: e.ticket})
			}
		case e.variable == nil:
		case e.merged:
			h.machine.Add(e.variable.id, e.variable)
		case len(e.novelty) > 0:
			h.machine.Add(e.variable.id, e.variable)
			if e.bulk && e.variable.base+e.variable.log <= logMin {
				h.machine.Count(e.variable.id)
			}
			// What is larger, Apply brought, here as elsewhere. For what is replayed see noteApplied.
			if len(e.novelty) <= h.cfg.Limit-slack && !e.repaired && !e.replayed {
				h.step(replica.Local{Key: e.variable.id, Novelty: e.novelty, Spare: e.applied})
			}
			h.changed = append(h.changed, change{e.variable.id, e.novelty})
		}
	}
	changed := h.changed
	h.changed = nil
	h.mu.Unlock()
	h.watchers.tell(changed)
	h.trails.tell(changed)
}

// compact rewrites the variables of a batch whose log has become longer than their base. What it writes
// is not waited for: it becomes durable with the next fsync or not at all, and says the same either way.
func (h *Host) compact(batch []*entry) error {
	b, o := storeOf(h).db.NewBatch(), pebble.NoSync
	for _, e := range batch {
		v := e.variable
		if e.err != nil && !e.later {
			_ = b.Delete(logKey(v.id, e.seq), nil)
			o = pebble.Sync
		}
		if v == nil || !v.touched {
			continue
		}
		if v.touched = false; v.empty() {
			h.table.emptied.add(v)
		} else if e.alone.hash == 0 && v.base <= packedBytes && !v.large.Load() {
			h.table.written.add(v)
		}
		if v.log <= v.base+logMin || h.closeGaps(v) {
			continue
		}
		rebase(b, v)
	}
	if b.Empty() {
		return b.Close()
	}
	h.note(b, false)
	return storeOf(h).commit(b, o)
}

// rebase replaces the stored base and log by the state. That holds everything that the log says, since what is durable is joined.
// It may hold more that arrived meanwhile and is queued; it holds no dot of this store that is not durable.
func rebase(b *pebble.Batch, v *variable) {
	state := v.State()
	_ = b.Set(part(v.id, partBase), state, nil) // a batch in memory cannot fail
	if v.first < v.next {
		_ = b.DeleteRange(logKey(v.id, v.first), logKey(v.id, v.next), nil)
	}
	v.base, v.log, v.first = len(state), 0, v.next
}
