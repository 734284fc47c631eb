package host

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The committer is the only goroutine that writes the deltas of declared variables to the store. Open starts it, and it ends when
// the queue is closed and empty. For each batch from the queue (queue.go) it calls write, publish and compact, and then answers
// the writers. A local write is joined only after its fsync, so no reader sees a dot that a crash could lose. The changes that the
// replication state machine has received (novelties: see doc.go) are already joined, and are only logged here. If the store cannot
// be written, the host stops.

const (
	// maxBulkBytes and minBulkBytes bound the size of the bulk entries (the deltas from other replicas) in a batch that has few
	// other entries. This limits how much bulk data a writer waits for. See nextBulkLimit.
	maxBulkBytes, minBulkBytes = 32 << 10, 1 << 10
	// bulkJoinTime is the time for joining the bulk entries of a batch that is always acceptable, even if the disk write is
	// faster.
	bulkJoinTime = 200 * time.Microsecond
	// minLogBytes is the size to which a variable's log may grow, whatever the size of its base, which is the stored state that the
	// log extends.
	minLogBytes = 4 << 10
	// publishBatchSize is how many entries are published before replicator.mu is released for other goroutines.
	publishBatchSize = 256
)

// committer takes batches from the queue. It writes each batch to the store with one fsync, joins it into the variables, notifies
// the replicator and the watchers, and answers the writers. Other goroutines call only requireSync and allDurable.
type committer struct {
	cfg          *Config
	store        storeRef
	table        *table
	queue        *queue
	progress     *progress
	dependencies *dependencies
	position     *position
	receipts     *receipts
	unlogged     *unlogged
	watchers     *watchers
	watchBuffers *watchBuffers
	replicator   *replicator
	unloader     *unloader
	changed      *changedKeys
	fail         func(error) // Host.fail

	unsynced atomic.Bool   // data was written that still needs an fsync
	done     chan struct{} // closed when run has returned
}

// run writes the queued entries, batch by batch, until the queue is closed.
func (c *committer) run() {
	defer close(c.done)

	for bulkLimit := maxBulkBytes; ; {
		batch, unload := c.queue.take(bulkLimit)
		if len(batch) == 0 && !unload {
			return
		}

		if len(batch) > 0 {
			// In tests that skip idle time, a write ends the idle period.
			c.cfg.Views.Lull.Wrote()
		}

		start := time.Now()

		// A batch needs an fsync unless all its entries have noSync. Unlogged deltas, which came from the ledger and are not in the
		// store yet, go to the disk with every fsync.
		sync := len(batch) == 0 || slices.ContainsFunc(batch, func(e *entry) bool { return !e.noSync })
		batch = c.unlogged.prependTo(batch, sync)
		c.skipDeleted(batch)
		err := c.write(batch, sync)
		writeTime := time.Since(start)

		if err != nil {
			c.fail(err)
			// The batch may or may not be on disk. That only becomes known when the store is reopened.
			err = fmt.Errorf("%w: %w", wire.ErrUnknown, err)
		} else {
			for _, e := range batch {
				if e.noveltySeq != 0 { // a novelty that the state machine has received
					c.progress.noteLogged()
				}
			}

			c.publish(batch)
			if err := c.compact(batch); err != nil {
				c.fail(err)
			}
		}

		if len(batch) > 0 && batch[len(batch)-1].bulk {
			bulkLimit = nextBulkLimit(bulkLimit, writeTime, time.Since(start)-writeTime)
		}

		if unload && err == nil {
			if err := c.unloader.unloadIdle(); err != nil {
				c.fail(err)
			}
		}

		for _, e := range batch {
			// Run the function that was passed to queue.betweenBatches.
			if e.afterBatch != nil && err == nil {
				e.err = e.afterBatch()
				if e.err != nil {
					c.fail(e.err)
				}
			}

			if e.receipt != "" {
				c.receipts.unmarkQueued(e.receipt)
			}
			if e.done != nil {
				e.done <- firstError(err, e.err)
			}
		}
	}
}

// nextBulkLimit returns how many bytes from other replicas go into the next batch, so that joining them takes about as long as
// writing them. Joining gets slower as a silo holds more variables, and the latency of writers should not grow with that.
func nextBulkLimit(bytes int, writeTime, joinTime time.Duration) int {
	if joinTime > max(writeTime, bulkJoinTime) {
		return max(bytes*3/4, minBulkBytes)
	}
	return min(bytes*5/4, maxBulkBytes)
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}

	return nil
}

// write makes a batch durable, with one fsync.
//
// Deltas of the ledger are not synced until the next fsync if their variable is replicated on all silos. They count as durable,
// because the ledger delivers them again after a crash, unless Durable has returned since. With fewer replicas this would be
// unsafe: all replicas could be removed while they are down, and the ledger would then discard the deltas.
func (c *committer) write(batch []*entry, mustSync bool) error {
	b := storeOf(c.store).db.NewBatch()
	writerState := map[*variable][]byte{}
	var key []byte
	for _, e := range batch {
		v := e.variable
		if e.storageSilos != nil {
			_ = b.Set(storageSilosKey, e.storageSilos, nil)
		}
		if e.history != nil {
			_ = b.Set(historyKey, e.history, nil)
		}
		if e.late != nil {
			_ = b.Set(lateKey, e.late, nil)
		}
		if e.receipt != "" {
			writeReceipt(b, c.receipts, e.receipt)
		}

		if v == nil {
			continue
		}

		if v.unloaded.Load() { // it was unloaded after the entry was created
			v = c.table.getOrCreate(v.id, v.lattice)
			e.variable = v
		}

		// prependTo has deferred the delta to a later batch. publish joins it, and adds it to the variable's unlogged list.
		if e.staysUnlogged {
			continue
		}

		// v.next is the next sequence number of the variable's log. v.base and v.log are the stored sizes, in bytes.
		e.seq = v.next
		v.next++
		v.log += len(e.delta)
		v.writtenInBatch = true
		v.large.Store(v.base+v.log > largeBytes)
		key = appendLogKey(key[:0], v.id, e.seq)
		_ = b.Set(key, e.delta, nil) // a batch in memory cannot fail

		if e.writerState != nil {
			writerState[v] = e.writerState // later records supersede earlier ones
		}
	}

	if !c.cfg.hooks.skipWriterState.On() {
		for v, record := range writerState {
			_ = b.Set(recordKey(v.id, recordTypeWriterState), record, nil)
		}
	}

	if !mustSync {
		c.unsynced.Store(true)
		if b.Empty() {
			return firstError(storeOf(c.store).writeError(), b.Close())
		}

		writeSeen(b, c.dependencies, false)
		return storeOf(c.store).commit(b, pebble.NoSync)
	}

	if b.Empty() && !c.unsynced.Load() {
		return firstError(storeOf(c.store).writeError(), b.Close())
	}

	c.unsynced.Store(false)

	// If the batch has a write that originated at this store, the dependency vector (type Seen) records that write. Other silos
	// learn of it only after the fsync, when onDurable is called.
	onDurable := writeSeen(b, c.dependencies, slices.ContainsFunc(batch, func(e *entry) bool { return e.isLocalWrite }))
	err := storeOf(c.store).sync(c.progress, b)
	if err == nil {
		onDurable()
	}

	return err
}

// publish joins the deltas that have become durable, and notifies the state machine and the watchers, in batch order.
func (c *committer) publish(batch []*entry) {
	c.watchBuffers.publishing.Lock()
	defer c.watchBuffers.publishing.Unlock()

	for _, e := range batch {
		// Barriers have no delta. The state machine's novelties and deltas that were unlogged are joined already.
		if e.variable == nil || e.noveltySeq != 0 || e.wasUnlogged {
			continue
		}

		e.novelty, e.err = e.join()
		if e.err != nil {
			// Before it was queued, the delta was successfully joined into an empty state. compact now removes its record,
			// because a record that cannot be joined would prevent the store from being opened.
			e.err = fmt.Errorf("variable %v: a delta that was logged does not join: %w", e.variable.id, e.err)
			c.cfg.Logger.Error("variable: delta refused", "variable", e.variable.id.String(), "error", e.err)
		}

		if e.staysUnlogged && e.err == nil {
			c.unlogged.addJoined(e.variable, e.delta)
		}
		if e.writerState != nil {
			e.variable.joinedWriterState = e.writerState
		}
	}

	for _, e := range batch {
		if e.pos != 0 {
			c.position.noteJoined(e.pos)
		}
	}

	c.changed.note(batch)
	changed := c.replicator.onBatch(batch)
	c.watchers.notify(changed)
	c.watchBuffers.notify(changed)
}

// compact rewrites the variables of a batch whose log has grown larger than their base. It does not wait for the disk. The
// rewrite becomes durable with the next fsync or not at all, and the stored state is the same either way.
func (c *committer) compact(batch []*entry) error {
	b := storeOf(c.store).db.NewBatch()
	options := pebble.NoSync
	for _, e := range batch {
		v := e.variable

		// The delta could not be joined, so its record must be deleted durably: see publish.
		if e.err != nil && !e.staysUnlogged {
			_ = b.Delete(logKey(v.id, e.seq), nil)
			options = pebble.Sync
		}

		if v == nil || !v.writtenInBatch {
			continue
		}

		// An empty variable becomes a candidate for unloading. A small one becomes a candidate for being kept encoded in
		// memory, unless it has stayed encoded since it arrived.
		v.writtenInBatch = false
		if v.empty() {
			c.table.emptied.add(v)
		} else if e.stateSummary.hash == 0 && v.base <= maxEncodedBytes && !v.large.Load() {
			c.table.written.add(v)
		}

		// closeGaps (variable_gaps.go) may queue a delta that makes the state smaller. The rewrite is then postponed until that
		// delta is joined.
		if v.log <= v.base+minLogBytes || v.closeGaps(c.cfg, c.queue) {
			continue
		}

		rewriteBase(b, v)
	}

	if b.Empty() {
		return b.Close()
	}

	writeSeen(b, c.dependencies, false)
	return storeOf(c.store).commit(b, options)
}

// rewriteBase replaces the stored base and log with the variable's state. The state includes the whole log, because every durable
// delta is joined. It may also include queued deltas of other replicas, but no dot of this store that is not durable.
func rewriteBase(b *pebble.Batch, v *variable) {
	state := v.State()
	_ = b.Set(recordKey(v.id, recordTypeBase), state, nil) // a batch in memory cannot fail
	if v.first < v.next {
		_ = b.DeleteRange(logKey(v.id, v.first), logKey(v.id, v.next), nil)
	}

	v.base = len(state)
	v.log = 0
	v.first = v.next
}

// requireSync forces an fsync for the next batch that is allowed to sync, even if that batch is empty.
func (c *committer) requireSync() { c.unsynced.Store(true) }

// allDurable reports whether every change that is visible in the variables is durable.
func (c *committer) allDurable() bool {
	// A goroutine that has joined a delta holds this lock until the delta is queued. A closed queue has dropped such deltas.
	c.replicator.mu.Lock()
	defer c.replicator.mu.Unlock()
	return c.unlogged.logged() && c.queue.isIdle() && c.queue.isOpen() && !c.unsynced.Load()
}
