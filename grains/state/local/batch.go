package local

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
)

// This file implements group commit. Save adds its record to the newest batch that is not being written yet, under Store.mu, and
// waits. One goroutine, which runs only while batches wait, writes them in order with one sync each. Saves that arrive during a
// sync share the next one.

// saveBatch is a group of saves that share one pebble batch and one sync.
type saveBatch struct {
	batch   any           // see batchOf
	written bool          // guarded by Store.mu
	done    chan struct{} // closed when err is set
	err     error
}

// batchOf returns the pebble batch. The field hides its type for the reason given at dbOf.
func batchOf(g *saveBatch) *pebble.Batch { return g.batch.(*pebble.Batch) }

// maxBatchBytes is the size at which a batch accepts no more saves. Pebble refuses batches of 4 GiB.
const maxBatchBytes = 16 << 20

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

// openBatch returns the batch to which the next save is added, and starts the writing goroutine if needed. s.mu must be held.
func (s *Store) openBatch() *saveBatch {
	if n := len(s.waiting); n == 0 || batchOf(s.waiting[n-1]).Len() > maxBatchBytes {
		s.waiting = append(s.waiting, &saveBatch{batch: dbOf(s).NewBatch(), done: make(chan struct{})})
	}

	if !s.writing {
		s.writing = true
		go s.write()
	}

	return s.waiting[len(s.waiting)-1]
}

// write writes the waiting batches in order, until none is left.
func (s *Store) write() {
	for g := s.nextBatch(nil); g != nil; g = s.nextBatch(g) {
		if err := errors.Join(batchOf(g).Commit(pebble.Sync), batchOf(g).Close(), s.files.Err()); err != nil {
			g.err = fmt.Errorf("local: %w", err)
		}
		g.batch = nil
		close(g.done)
	}
}

// nextBatch marks a batch as written, and dequeues the next one. It returns nil if the queue is empty.
func (s *Store) nextBatch(written *saveBatch) (next *saveBatch) {
	runtime.Gosched() // let the grains that were just woken add further saves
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
