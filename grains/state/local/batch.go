package local

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
)

// This file is group commit. Save adds its record to the open batch under Store.mu, and waits. One goroutine, which runs
// only while batches wait, writes them in order with one sync each. Saves that arrive during a sync share the next one.

// saveBatch is the saves that share one pebble batch, and one sync.
type saveBatch struct {
	batch   any           // see batchOf
	written bool          // guarded by Store.mu
	done    chan struct{} // closed when err is set
	err     error
}

// batchOf hides a type of pebble, as dbOf does.
func batchOf(g *saveBatch) *pebble.Batch { return g.batch.(*pebble.Batch) }

// batchBytes is the size at which a batch takes no more saves. Pebble refuses batches of 4 GiB.
const batchBytes = 16 << 20

// add adds a record, or its removal if there is no version.
func (g *saveBatch) add(key []byte, version string, value []byte) error {
	if version == "" {
		return batchOf(g).Delete(key, nil)
	}

	op := batchOf(g).SetDeferred(len(key), len(version)+len(value))
	copy(op.Key, key)
	copy(op.Value[copy(op.Value, version):], value)

	return op.Finish()
}

// wait waits until a batch is on the disk, has failed, or the disk has stalled.
func (s *Store) wait(g *saveBatch) error {
	select {
	case <-g.done:
		return g.err
	case <-s.stalled.Done():
		return fmt.Errorf("local: %w", context.Cause(s.stalled))
	}
}

// openBatch returns the batch that takes the next save, and starts the writing goroutine if needed. s.mu is held.
func (s *Store) openBatch() *saveBatch {
	if n := len(s.waiting); n == 0 || batchOf(s.waiting[n-1]).Len() > batchBytes {
		s.waiting = append(s.waiting, &saveBatch{batch: dbOf(s).NewBatch(), done: make(chan struct{})})
	}

	if !s.writing {
		s.writing = true
		go s.write()
	}

	return s.waiting[len(s.waiting)-1]
}

// write writes batches in their order, until none waits.
func (s *Store) write() {
	for g := s.nextBatch(nil); g != nil; g = s.nextBatch(g) {
		if err := errors.Join(batchOf(g).Commit(pebble.Sync), batchOf(g).Close(), s.files.Err()); err != nil {
			g.err = fmt.Errorf("local: %w", err)
		}
		g.batch = nil
		close(g.done)
	}
}

// nextBatch notes that a batch was written, and takes the next.
func (s *Store) nextBatch(written *saveBatch) (next *saveBatch) {
	runtime.Gosched() // grains that have been woken may save again
	s.mu.Lock()
	defer s.mu.Unlock()

	if written != nil {
		written.written = true
	}

	s.writing = len(s.waiting) > 0
	if s.writing {
		next = s.waiting[0]
		s.waiting = s.waiting[1:]
	}

	return next
}
