package ledgerdb

import (
	"cmp"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file scans a store snapshot in the order of the keys. It merges the unwritten generations (the maps of the cache whose
// changes pebble may lack), newest first, with a snapshot of pebble. The first source that has a key wins, so a newer change or a
// removal hides an older value.

type change struct {
	key commit.StateKey
	entry
}

// pebblePart is pebble's part of a store snapshot. Pebble's snapshot may already have some of the unwritten changes, which does no
// harm: the changes take precedence over it.
type pebblePart struct {
	store    *store
	snapshot *pebble.Snapshot // nil if nothing has been written to pebble
}

// pebblePart takes a snapshot of pebble, and keeps the store open until Release. s.mu is held.
func (s *store) pebblePart() pebblePart {
	c := pebblePart{store: s}
	s.refs++
	if db := s.db.Load(); db != nil && s.Err() == nil {
		c.snapshot = db.NewSnapshot()
		s.snapshots[c.snapshot] = struct{}{}
	}

	return c
}

// Release implements commit.Captured and commit.CapturedRows.
func (c pebblePart) Release() {
	s := c.store
	if c.snapshot != nil && s.beginUse() { // otherwise store.destroy closes the snapshot
		s.mu.Lock()
		delete(s.snapshots, c.snapshot)
		s.mu.Unlock()
		_ = c.snapshot.Close() // it has nothing to write
		s.endUse()
	}

	s.release()
}

// source is an iterator. Each call returns the next element, in key order.
type source[E any] func() (_ E, ok bool)

// Scan implements commit.Captured.
func (c *storeSnapshot) Scan(each func(commit.StateKey, commit.Value) bool) error {
	s := c.store
	if !s.beginUse() {
		return s.Err()
	}
	defer s.endUse()

	byKey := func(a, b change) int { return a.key.Compare(b.key) }
	var sources []source[change]
	for _, u := range c.unwritten {
		sources = append(sources, c.changes(u))
	}

	for _, table := range []byte{reminderTable, stateTable} {
		if c.snapshot == nil || c.keyRange.Reminders && table != reminderTable {
			continue
		}

		it, err := c.snapshot.NewIter(&pebble.IterOptions{LowerBound: []byte{table}, UpperBound: []byte{table + 1}})
		if err != nil {
			return err
		}
		defer it.Close()

		sources = append(sources, c.records(it, table))
	}

	merge(sources, byKey, func(next change) bool { return s.Err() == nil && (next.absent || each(next.key, next.Value)) })
	return s.Err()
}

// records reads a table, and skips the keys outside the range. A failure ends the source, and closes the store.
func (c *storeSnapshot) records(it *pebble.Iterator, table byte) source[change] {
	it.First()
	return func() (next change, ok bool) {
		var err error
		for it.Valid() {
			next.key, err = decodeKey(it.Key())
			if err != nil {
				break
			}

			switch kind := next.key.Grain.Kind(); {
			case c.keyRange.Kinds != nil && !c.keyRange.Kinds(kind):
				// kind+zeroByte is the smallest name after kind, so this skips the whole kind.
				it.SeekGE(appendGrain(nil, table, kind+zeroByte, ""))
				continue
			case next.key.Grain.Key() < c.keyRange.From:
				it.SeekGE(appendGrain(nil, table, kind, c.keyRange.From))
				continue
			}

			value, readErr := it.ValueAndErr()
			next.Value, err = decodeValue(value)
			if cmp.Or(readErr, err) != nil {
				err = cmp.Or(readErr, err)
				break
			}

			it.Next()
			return next, true
		}

		err = cmp.Or(err, it.Error())
		if err != nil {
			c.store.fail(err)
		}

		return next, false
	}
}

// merge yields each key once, from the first source that has it.
func merge[E any](sources []source[E], compare func(a, b E) int, yield func(E) bool) {
	heads := make([]E, len(sources))
	more := make([]bool, len(sources))
	for i, next := range sources {
		heads[i], more[i] = next()
	}

	for {
		smallest := -1
		for i := range heads {
			if more[i] && (smallest < 0 || compare(heads[i], heads[smallest]) < 0) {
				smallest = i
			}
		}

		if smallest < 0 || !yield(heads[smallest]) {
			return
		}

		yielded := heads[smallest]
		for i, next := range sources {
			if more[i] && (i == smallest || compare(heads[i], yielded) == 0) {
				heads[i], more[i] = next()
			}
		}
	}
}
