package edge

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The node gives the writer two kinds of work. commit queues the records of a change: a caller waits until they are durable, and
// the writer then reports the result to the state machine (Stored or NotStored). add queues all other records: nobody waits for
// them, and they are written with the next batch, or after batchDelay. Node.mu is taken before writer.mu, and the writer's
// goroutine holds neither while it writes.
//
// A change exists only in this store, but the copies of variables and views can be fetched again. So a full store must not reject
// a change because of the space that copies take. If a batch fails with store.ErrFull, none of it is written, and write continues
// as follows:
//
//  1. It deletes the copies that the state machine has released, which are those whose deletion is queued, and requeues the other
//     records. They are retried after retryDelay, or when sync is called.
//  2. It writes the changes alone.
//  3. If that fails, freeSpace writes the queued deletions, and the changes are retried.
//  4. While that fails, Machine.Shed evicts more data, and step 3 is repeated.

const (
	// batchDelay is how long the records passed to add may wait, so that more of them share a write.
	batchDelay = 100 * time.Millisecond
	// retryDelay is how long to wait before retrying such records after the store has rejected them.
	retryDelay = 5 * time.Second
)

// writer is the only goroutine that writes the store. Changes that are queued at the same time share a write.
//
// All other records are copies of data that the silos have. If there is no space for them, they stay queued in memory, and
// changes are written without them. If there is no space for changes either, the writer frees space in this order: it deletes the
// changes that the silos have answered (freeSpace), then copies that were only read, and then the changes that are kept for
// HandBack. Released copies are deleted in any case.
type writer struct {
	node    *Node
	store   store.Store
	wake    chan struct{} // capacity 1: one pending signal is enough
	stopped chan struct{}
	loop    writeLoop

	mu       sync.Mutex
	records  []store.Record
	changes  []change
	syncs    []chan error
	timer    *time.Timer // runs while records are queued
	failure  error       // the error of the last attempt to write records
	writing  bool        // records have been dequeued, but are not written yet
	due      bool        // the timer has fired, so records are written even after a failure
	closed   bool
	unsynced bool // records were written, and no durable write has followed
}

// change holds the records of one change. done has capacity 1, and receives the result once the records are durable or have
// failed.
type change struct {
	records []store.Record
	done    chan error
}

func newWriter(n *Node, s store.Store) *writer {
	return &writer{
		node: n, store: s, wake: make(chan struct{}, 1), stopped: make(chan struct{}), loop: writeLoop{enabled: runtime.GOOS == "js"},
	}
}

// wakeUp wakes the writer's goroutine, without blocking.
func (w *writer) wakeUp() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// add queues records to be written in one batch, after all records that were added before.
func (w *writer) add(records ...device.Record) {
	if len(records) == 0 {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.records = slices.Grow(w.records, len(records))
	for _, r := range records {
		w.records = append(w.records, store.Record(r))
	}

	w.writeAfter(batchDelay)
}

// writeAfter sets the timer, unless it is already running. The caller holds mu.
func (w *writer) writeAfter(d time.Duration) {
	if w.timer != nil || w.closed {
		return
	}

	w.timer = time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.timer = nil
		w.due = true
		w.wakeUp()
	})
}

// commit queues a change to be written durably. The result is nil, a store.ErrFull if nothing was written, or a wire.ErrUnknown:
// the change is not shown, but the next Open may find it. The caller holds the node's lock.
func (w *writer) commit(records ...device.Record) <-chan error {
	c := change{convertRecords[store.Record](records), make(chan error, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()

	w.changes = append(w.changes, c)
	w.wakeUp()
	return c.done
}

// sync waits until all records so far are durable.
func (w *writer) sync(ctx context.Context) error {
	done := make(chan error, 1) // capacity 1, so that the writer never blocks on it
	w.mu.Lock()
	w.syncs = append(w.syncs, done)
	w.mu.Unlock()

	w.wakeUp()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-w.stopped:
		return ErrClosed
	}
}

// needsSync reports whether a crash would lose records that the store could accept.
func (w *writer) needsSync() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure == nil && (w.unsynced || len(w.records) > 0)
}

// lastError returns the reason why copies cannot be stored at the moment, or nil.
func (w *writer) lastError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure
}

// close writes the remaining records and closes the store. It is not an error if copies do not fit, because they can be fetched
// again.
func (w *writer) close() error {
	w.mu.Lock()
	w.closed = true
	if w.timer != nil {
		w.timer.Stop()
	}
	w.mu.Unlock()

	w.wakeUp()
	<-w.stopped
	return w.store.Close()
}

func (w *writer) run() {
	defer close(w.stopped)

	for isLast := false; !isLast; {
		<-w.wake
		w.mu.Lock()
		changes := w.changes
		syncs := w.syncs
		var records []store.Record

		// After a failure, records wait for the timer, because otherwise each change would be delayed by a write that fails
		// again.
		isLast = w.closed
		if isLast || w.due || w.failure == nil || len(syncs) > 0 {
			records = w.records
			w.records = nil
		}

		w.changes = nil
		w.syncs = nil
		w.due = false
		w.writing = len(records) > 0
		w.unsynced = w.unsynced || w.writing
		w.mu.Unlock()

		err := w.write(records, changes, isLast || len(syncs) > 0)
		if err == nil && len(syncs)+len(changes) > 0 {
			w.mu.Lock()
			w.unsynced = false
			w.mu.Unlock()
		}

		for _, done := range syncs {
			done <- err
		}

		w.endLoop()
	}
}

// write writes records and changes in one batch. If the store is full, it tries the changes alone, and frees space for them. It
// then reports the result for the changes to the state machine and the callers. It returns the error of the first attempt.
func (w *writer) write(records []store.Record, changes []change, durable bool) error {
	if len(records)+len(changes) == 0 && !durable {
		return nil
	}

	records = lastPerKey(records)
	batch := slices.Grow(slices.Clip(records), len(changes))
	for _, c := range changes {
		batch = append(batch, c.records...)
	}

	err := w.store.Write(context.Background(), batch, durable || len(changes) > 0)
	changesErr := err
	if len(records) > 0 {
		remaining := records
		if errors.Is(err, store.ErrFull) {
			remaining = w.deleteReleased(records)
		}

		w.finishWrite(remaining, err)
		if errors.Is(err, store.ErrFull) && len(remaining) > 0 {
			w.node.step(func(m *device.Machine) {
				if w.node.connections[device.Silo] != nil { // online, the evicted copies can be fetched again
					m.Shed()
				}
			})
		}

		if errors.Is(err, store.ErrFull) && len(changes) > 0 {
			changesErr = w.store.Write(context.Background(), batch[len(records):], true)
		}
	}

	if len(changes) == 0 {
		return err
	}

	if errors.Is(changesErr, store.ErrFull) && w.freeSpace() {
		changesErr = w.store.Write(context.Background(), batch[len(records):], true)
	}

	for errors.Is(changesErr, store.ErrFull) && w.evict() {
		w.freeSpace()
		changesErr = w.store.Write(context.Background(), batch[len(records):], true)
	}

	w.node.step(func(m *device.Machine) {
		w.node.wakeLocked()
		if changesErr == nil {
			m.Stored(len(changes))
			w.loop.onStored(m)
			return
		}

		m.NotStored() // also drops the changes queued meanwhile, whose numbers follow these, so they must fail too
		w.loop.onFailed(m)
		w.mu.Lock()
		defer w.mu.Unlock()

		changes = append(changes, w.changes...)
		w.changes = nil
	})

	if changesErr != nil && !errors.Is(changesErr, store.ErrFull) {
		changesErr = fmt.Errorf("the database has failed, and may have kept the change: %w: %w", changesErr, wire.ErrUnknown)
	}

	for _, c := range changes {
		c.done <- changesErr
	}

	return err
}

// evict releases some copies that were only read, or else some changes that are kept for HandBack. It reports whether there were
// any. Their deletions are then queued in w.records.
func (w *writer) evict() (evicted bool) {
	w.node.step(func(m *device.Machine) { evicted = m.Shed() })
	return evicted
}

// freeSpace writes the queued records or, if they do not fit, the deletions among them. It reports whether it has written any.
func (w *writer) freeSpace() bool {
	w.mu.Lock()
	records := lastPerKey(w.records)
	w.records = nil
	w.writing = len(records) > 0
	w.mu.Unlock()

	if len(records) == 0 {
		return false
	}

	err := w.store.Write(context.Background(), records, false)
	if !errors.Is(err, store.ErrFull) {
		w.finishWrite(records, err)
		return err == nil
	}

	queuedCount := len(records)
	records = w.deleteReleased(records)
	freed := len(records) < queuedCount

	// batch contains the deletions, and the small records that must be written with them. rest contains the copies, which stay
	// queued. An answered change may be deleted only if the stored copy of its variable includes it. So batch marks the stored
	// copies that lack such a change as incomplete. StoreHeaders queues the records that undo those marks, to be written with
	// rest.
	batch, rest, incomplete := device.MakeRoom(convertRecords[device.Record](records))
	written := batch != nil && w.store.Write(context.Background(), convertRecords[store.Record](batch), false) == nil
	if written {
		records = convertRecords[store.Record](rest)
	}

	w.finishWrite(records, err)
	w.node.step(func(m *device.Machine) { m.StoreHeaders(incomplete) })
	return written || freed
}

// deleteReleased writes those of the records that delete a whole copy, and returns the others. Access to such a copy may have
// been revoked. The batch has only deletions, so it requires no free space.
func (w *writer) deleteReleased(records []store.Record) []store.Record {
	released := map[copyName]bool{}
	for _, r := range records {
		if name, isHeader := copyOf(r.Key); isHeader && r.Value == nil {
			released[name] = true
		}
	}

	var batch, rest []store.Record
	for _, r := range records {
		if name, _ := copyOf(r.Key); released[name] {
			batch = append(batch, r)
		} else {
			rest = append(rest, r)
		}
	}

	if len(batch) == 0 || w.store.Write(context.Background(), batch, true) != nil {
		return records
	}

	return rest
}

// copyName identifies the copy of a variable or of a view. The zero value identifies no copy.
type copyName struct {
	variable wire.ID
	view     string
}

// copyOf returns the copy that a key belongs to. isHeader reports whether the key is the copy's main record, whose deletion
// releases the copy.
func copyOf(key string) (_ copyName, isHeader bool) {
	if id, isDelta, ok := device.VariableOf(key); ok {
		return copyName{variable: id}, !isDelta
	}
	view, isHeader := mirror.ViewOf(key)
	return copyName{view: view}, isHeader && view != ""
}

func convertRecords[To, From device.Record | store.Record](records []From) []To {
	result := make([]To, len(records))
	for i, r := range records {
		result[i] = To(r)
	}
	return result
}

// finishWrite records the result of writing records, and requeues them if the write has failed.
func (w *writer) finishWrite(records []store.Record, err error) {
	if len(records) == 0 { // no records are left that could have failed
		err = nil
	}

	w.mu.Lock()
	w.writing = false
	statusChanged := (w.failure == nil) != (err == nil)
	w.failure = err
	if err != nil {
		w.records = append(slices.Clip(records), w.records...)
		w.writeAfter(retryDelay)
	}
	w.mu.Unlock()

	if statusChanged && err != nil {
		w.node.config.Logger.Warn("edge: copies cannot be stored, and are kept in memory", "error", err)
	}
	if statusChanged {
		w.node.wake()
	}
}

// lastPerKey returns the last record of each key.
func lastPerKey(records []store.Record) []store.Record {
	last := make(map[string]int, len(records))
	for i, r := range records {
		last[r.Key] = i
	}

	result := records[:0]
	for i, r := range records {
		if last[r.Key] == i {
			result = append(result, r)
		}
	}

	clear(records[len(result):])
	return result
}
