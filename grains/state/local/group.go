package local

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
)

// group is saves that share one batch of pebble, and one sync.
type group struct {
	batch   any           // see batchOf
	written bool          // guarded by Store.mu
	done    chan struct{} // closed when err is set
	err     error
}

// batchOf hides a type of pebble, as dbOf does.
func batchOf(g *group) *pebble.Batch { return g.batch.(*pebble.Batch) }

// groupBytes is the size at which a group takes no more saves. Pebble refuses batches of 4 GiB.
const groupBytes = 16 << 20

// add adds a record, or its removal if there is no version.
func (g *group) add(key []byte, version string, value []byte) error {
	if version == "" {
		return batchOf(g).Delete(key, nil)
	}
	op := batchOf(g).SetDeferred(len(key), len(version)+len(value))
	copy(op.Key, key)
	copy(op.Value[copy(op.Value, version):], value)
	return op.Finish()
}

func (s *Store) wait(g *group) error {
	select {
	case <-g.done:
		return g.err
	case <-s.stalled.Done():
		return fmt.Errorf("local: %w", context.Cause(s.stalled))
	}
}

// group returns the group that takes the next save. s.mu is held.
func (s *Store) group() *group {
	if n := len(s.waiting); n == 0 || batchOf(s.waiting[n-1]).Len() > groupBytes {
		s.waiting = append(s.waiting, &group{batch: dbOf(s).NewBatch(), done: make(chan struct{})})
	}
	if !s.writing {
		s.writing = true
		go s.write()
	}
	return s.waiting[len(s.waiting)-1]
}

// write writes groups in their order, until none waits.
func (s *Store) write() {
	for g := s.after(nil); g != nil; g = s.after(g) {
		if err := errors.Join(batchOf(g).Commit(pebble.Sync), batchOf(g).Close(), s.files.Err()); err != nil {
			g.err = fmt.Errorf("local: %w", err)
		}
		g.batch = nil
		close(g.done)
	}
}

// after notes that a group was written, and takes the next.
func (s *Store) after(written *group) (next *group) {
	runtime.Gosched() // grains that have been woken may save again
	s.mu.Lock()
	defer s.mu.Unlock()
	if written != nil {
		written.written = true
	}
	if s.writing = len(s.waiting) > 0; s.writing {
		next, s.waiting = s.waiting[0], s.waiting[1:]
	}
	return next
}
