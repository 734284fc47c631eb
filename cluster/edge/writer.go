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

// The node gives the writer two sorts of work. commit takes the records of a change: a caller waits until they are durable,
// and the writer then tells the machine (Stored or NotStored). add takes all other records: nobody waits for them, and they
// go with the next write, or after batchDelay. Node.mu is taken before writer.mu, and the goroutine holds neither while it
// writes.
//
// A change exists only in this store, but copies can be fetched again. So a full store must not fail a change because of
// copies. If a batch fails with store.ErrFull, nothing of it is written, and write goes on like this:
//
//  1. It deletes released copies, and puts the other records back. They are tried again after retryTime, or for a sync.
//  2. It writes the changes alone.
//  3. If that fails, makeRoom writes the deletions that wait, and the changes are tried again.
//  4. While that fails, Machine.Shed gives up more, and step 3 is repeated.

const (
	// batchDelay is how long the records of add may wait, so that more of them share a write.
	batchDelay = 100 * time.Millisecond
	// retryTime is after how long they are tried again when the store has refused them.
	retryTime = 5 * time.Second
)

// writer is the one goroutine that writes the store. Changes that wait at the same time share a write.
//
// All other records are copies of what silos have. If there is no room for them, they wait in memory, and changes are
// written without them. If there is no room for changes either, the writer frees room in this order: it deletes the changes
// that the silos have answered (makeRoom), then copies that were only read, and then the changes that are kept for HandBack.
// Released copies are deleted in any case.
type writer struct {
	node  *Node
	store store.Store
	wake  chan struct{} // one: that there is something is enough
	ended chan struct{}
	loop  writeLoop

	mu       sync.Mutex
	records  []store.Record
	changes  []change
	syncs    []chan error
	timer    *time.Timer // runs while records wait
	failure  error       // of the last try to write them
	writing  bool        // records have been taken, and are not written yet
	due      bool        // the timer has fired, so records are tried even after a failure
	closed   bool
	unsynced bool // records were written, and no durable write has followed
}

// change is records that must be durable before done is told. Done has capacity 1.
type change struct {
	records []store.Record
	done    chan error
}

func newWriter(n *Node, s store.Store) *writer {
	return &writer{
		node: n, store: s, wake: make(chan struct{}, 1), ended: make(chan struct{}), loop: writeLoop{enabled: runtime.GOOS == "js"},
	}
}

func (w *writer) kick() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// add has records written together, after all that were added before.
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

// writeAfter sets the timer, unless it is set. The caller holds mu.
func (w *writer) writeAfter(d time.Duration) {
	if w.timer != nil || w.closed {
		return
	}

	w.timer = time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.timer = nil
		w.due = true
		w.kick()
	})
}

// commit has a change written durably. The result is nil, a store.ErrFull if nothing was written, or a wire.ErrUnknown: the
// change is not shown, but the next Open may find it. The caller holds the node's lock.
func (w *writer) commit(records ...device.Record) <-chan error {
	c := change{converted[store.Record](records), make(chan error, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()

	w.changes = append(w.changes, c)
	w.kick()
	return c.done
}

// sync waits until all records so far are durable.
func (w *writer) sync(ctx context.Context) error {
	done := make(chan error, 1) // one: nobody waits to send it
	w.mu.Lock()
	w.syncs = append(w.syncs, done)
	w.mu.Unlock()

	w.kick()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-w.ended:
		return ErrClosed
	}
}

// needsSync reports whether a crash would lose records that the store could take.
func (w *writer) needsSync() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure == nil && (w.unsynced || len(w.records) > 0)
}

// failed returns why copies are not stored now.
func (w *writer) failed() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure
}

// close writes what is left. Copies that find no room are no error: they are fetched again.
func (w *writer) close() error {
	w.mu.Lock()
	w.closed = true
	if w.timer != nil {
		w.timer.Stop()
	}
	w.mu.Unlock()

	w.kick()
	<-w.ended
	return w.store.Close()
}

func (w *writer) run() {
	defer close(w.ended)

	for last := false; !last; {
		<-w.wake
		w.mu.Lock()
		changes := w.changes
		syncs := w.syncs
		var records []store.Record

		// After a failure, records wait for the timer, or each change would be delayed by a write that fails again.
		last = w.closed
		if last || w.due || w.failure == nil || len(syncs) > 0 {
			records = w.records
			w.records = nil
		}

		w.changes = nil
		w.syncs = nil
		w.due = false
		w.writing = len(records) > 0
		w.unsynced = w.unsynced || w.writing
		w.mu.Unlock()

		err := w.write(records, changes, last || len(syncs) > 0)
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

// write writes records and changes in one batch. If the store is full, it tries the changes alone, and frees room for them.
// It then tells the machine and the callers what became of the changes. It returns the error of the first try.
func (w *writer) write(records []store.Record, changes []change, durable bool) error {
	if len(records)+len(changes) == 0 && !durable {
		return nil
	}

	records = latest(records)
	batch := slices.Grow(slices.Clip(records), len(changes))
	for _, c := range changes {
		batch = append(batch, c.records...)
	}

	err := w.store.Write(context.Background(), batch, durable || len(changes) > 0)
	ofChanges := err
	if len(records) > 0 {
		left := records
		if errors.Is(err, store.ErrFull) {
			left = w.deleteReleased(records)
		}

		w.wrote(left, err)
		if errors.Is(err, store.ErrFull) && len(left) > 0 {
			w.node.step(func(m *device.Machine) {
				if w.node.lines[device.Silo] != nil { // they can be read again
					m.Shed()
				}
			})
		}

		if errors.Is(err, store.ErrFull) && len(changes) > 0 {
			ofChanges = w.store.Write(context.Background(), batch[len(records):], true)
		}
	}

	if len(changes) == 0 {
		return err
	}

	if errors.Is(ofChanges, store.ErrFull) && w.makeRoom() {
		ofChanges = w.store.Write(context.Background(), batch[len(records):], true)
	}

	for errors.Is(ofChanges, store.ErrFull) && w.shed() {
		w.makeRoom()
		ofChanges = w.store.Write(context.Background(), batch[len(records):], true)
	}

	w.node.step(func(m *device.Machine) {
		w.node.wakeLocked()
		if ofChanges == nil {
			m.Stored(len(changes))
			w.loop.stored(m)
			return
		}

		m.NotStored() // this drops the changes that were queued meanwhile too: their numbers follow these. So they fail as well
		w.loop.failed(m)
		w.mu.Lock()
		defer w.mu.Unlock()

		changes = append(changes, w.changes...)
		w.changes = nil
	})

	if ofChanges != nil && !errors.Is(ofChanges, store.ErrFull) {
		ofChanges = fmt.Errorf("the database has failed, and may have kept the change: %w: %w", ofChanges, wire.ErrUnknown)
	}

	for _, c := range changes {
		c.done <- ofChanges
	}

	return err
}

// shed releases some copies that were only read, or else some changes that are kept for HandBack. It says whether there were
// any. Their deletions then wait in w.records.
func (w *writer) shed() (some bool) {
	w.node.step(func(m *device.Machine) { some = m.Shed() })
	return some
}

// makeRoom writes the records that wait or, if they do not fit, the deletions among them. It says whether it has written any.
func (w *writer) makeRoom() bool {
	w.mu.Lock()
	records := latest(w.records)
	w.records = nil
	w.writing = len(records) > 0
	w.mu.Unlock()

	if len(records) == 0 {
		return false
	}

	err := w.store.Write(context.Background(), records, false)
	if !errors.Is(err, store.ErrFull) {
		w.wrote(records, err)
		return err == nil
	}

	waited := len(records)
	records = w.deleteReleased(records)
	freed := len(records) < waited

	// batch has the deletions, and the small records that must go with them. rest has the copies, which go on waiting. A
	// stored copy must contain each change that is deleted, so batch marks the copies that now lag as incomplete.
	// StoreHeaders queues the records that undo those marks, to be written with rest.
	batch, rest, incomplete := device.MakeRoom(converted[device.Record](records))
	written := batch != nil && w.store.Write(context.Background(), converted[store.Record](batch), false) == nil
	if written {
		records = converted[store.Record](rest)
	}

	w.wrote(records, err)
	w.node.step(func(m *device.Machine) { m.StoreHeaders(incomplete) })
	return written || freed
}

// deleteReleased deletes the copies that records release, which may have been revoked, and returns the other records. The
// batch has only deletions, so it requires no room.
func (w *writer) deleteReleased(records []store.Record) []store.Record {
	released := map[copyName]bool{}
	for _, r := range records {
		if name, head := copyOf(r.Key); head && r.Value == nil {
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

// copyName names the copy of a variable or of a view. The zero value names none.
type copyName struct {
	variable wire.ID
	view     string
}

// copyOf returns the copy that a key belongs to. head says that the key is the copy's main record, whose deletion releases
// the copy.
func copyOf(key string) (_ copyName, head bool) {
	if id, delta, ok := device.VariableOf(key); ok {
		return copyName{variable: id}, !delta
	}
	view, head := mirror.ViewOf(key)
	return copyName{view: view}, head && view != ""
}

func converted[To, From device.Record | store.Record](records []From) []To {
	all := make([]To, len(records))
	for i, r := range records {
		all[i] = To(r)
	}
	return all
}

// wrote notes whether records were written, and puts back those that were not.
func (w *writer) wrote(records []store.Record, err error) {
	if len(records) == 0 { // none is left to fail
		err = nil
	}

	w.mu.Lock()
	w.writing = false
	news := (w.failure == nil) != (err == nil)
	w.failure = err
	if err != nil {
		w.records = append(slices.Clip(records), w.records...)
		w.writeAfter(retryTime)
	}
	w.mu.Unlock()

	if news && err != nil {
		w.node.config.Logger.Warn("edge: copies cannot be stored, and are kept in memory", "error", err)
	}
	if news {
		w.node.wake()
	}
}

// latest returns the last record of each key.
func latest(records []store.Record) []store.Record {
	last := make(map[string]int, len(records))
	for i, r := range records {
		last[r.Key] = i
	}

	kept := records[:0]
	for i, r := range records {
		if last[r.Key] == i {
			kept = append(kept, r)
		}
	}

	clear(records[len(kept):])
	return kept
}
