package ledgerdb

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A deleted state stays in pebble's files until they are compacted. For an erasure (siloctl erase), this file has those files
// rewritten. pebblefs.Purge does the work. It takes three lists of key ranges, named Gone, Mixed and Replaced:
//   - In Gone, all keys were deleted. These are the reminders and states of the erased grains.
//   - In Mixed, some keys are still live.
//   - In Replaced, a deletion has overwritten a value, which leaves no tombstone to find. These are the rows with the keys of
//     global variables.

// Purge removes the deleted data of the given grains from the files of all stores. Later checkpoints do not contain it either.
// Purge does the same for all deleted states of the given kinds, whose other grains still exist.
func (s *Stores) Purge(ctx context.Context, grains []wire.ID, kinds ...string) error {
	s.mu.Lock()
	open := slices.Collect(maps.Keys(s.open))
	s.mu.Unlock()

	// The table of rows sorts before that of reminders. A row may name a grain anywhere, so all rows are included.
	partlyDeleted := []pebble.KeyRange{{Start: []byte{0}, End: []byte{reminderTable}}}
	for _, kind := range kinds {
		partlyDeleted = append(partlyDeleted, spanOf(appendText([]byte{stateTable}, kind)))
	}

	var deleted []pebble.KeyRange
	for _, id := range grains {
		for _, table := range []byte{reminderTable, stateTable} {
			deleted = append(deleted, spanOf(appendGrain(nil, table, id.Kind(), id.Key())))
		}
	}

	for _, opened := range open {
		if err := opened.purge(ctx, partlyDeleted, deleted); err != nil {
			return err
		}
	}

	return nil
}

// spanOf returns all keys with a prefix. The prefix ends with textEnd, so its last byte can be incremented.
func spanOf(prefix []byte) pebble.KeyRange {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return pebble.KeyRange{Start: prefix, End: end}
}

func (s *store) purge(ctx context.Context, partlyDeleted, deleted []pebble.KeyRange) error {
	if !s.HasFiles() {
		return nil
	}

	// A scratch (temporary) store may contain the erased states, and is removed only when its user has finished.
	if s.scratch {
		return pebblefs.ErrInUse
	}
	if !s.beginUse() {
		return s.Err()
	}
	defer s.endUse()

	s.writeAll()
	if s.Err() != nil {
		return s.Err()
	}

	p := pebblefs.Purge{DB: s.db.Load(), On: s.fs, Dir: s.dir, Err: s.Err, Mixed: partlyDeleted, Gone: deleted}
	if s.hasRows(commit.GlobalNameRows) {
		p.Replaced = []pebble.KeyRange{{Start: rowKey(commit.GlobalNameRows), End: afterRows(commit.GlobalNameRows)}}
	}

	return p.Run(ctx)
}

func (s *store) hasRows(prefix string) (found bool) {
	rows := s.CaptureRows()
	defer rows.Release()

	_ = rows.Scan(prefix, "", func(_, _ string) bool {
		found = true
		return false
	}) // a failure closes the store

	return found
}

// writeAll returns once all earlier changes have been written to pebble. seal schedules the newest map of the cache to be written.
func (s *store) writeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()

	newest := s.cache[0]
	for s.seal(); slices.Contains(s.cache[:1+s.unwritten], newest); {
		s.changed.Wait()
	}
}
