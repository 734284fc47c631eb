package ledgerdb

import (
	"cmp"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file scans a capture in the order of the keys. It merges the unwritten generations, newest first, with a snapshot of
// pebble. The first source that has a key wins, so a newer change or a removal hides an older value.

type change struct {
	key commit.StateKey
	entry
}

// pebblePart is pebble's part of a capture. The snapshot may already have some of the unwritten changes, which does no harm:
// they hide it.
type pebblePart struct {
	of      *store
	written *pebble.Snapshot // nil if nothing is
}

// pebblePart takes a snapshot of pebble, and keeps the store open until Release. s.mu is held.
func (s *store) pebblePart() pebblePart {
	c := pebblePart{of: s}
	s.users++
	if db := s.db.Load(); db != nil && s.Err() == nil {
		c.written = db.NewSnapshot()
		s.snapshots[c.written] = struct{}{}
	}

	return c
}

// Release implements commit.Captured and commit.CapturedRows.
func (c pebblePart) Release() {
	s := c.of
	if c.written != nil && s.enter() { // otherwise the end of the store closes it
		s.mu.Lock()
		delete(s.snapshots, c.written)
		s.mu.Unlock()
		_ = c.written.Close() // it has nothing to write
		s.leave()
	}

	s.release()
}

// source returns its next change, in the order of the keys.
type source[E any] func() (_ E, ok bool)

// Scan implements commit.Captured.
func (c *captured) Scan(each func(commit.StateKey, commit.Value) bool) error {
	s := c.of
	if !s.enter() {
		return s.Err()
	}
	defer s.leave()

	byKey := func(a, b change) int { return a.key.Compare(b.key) }
	var sources []source[change]
	for _, u := range c.unwritten {
		sources = append(sources, c.changes(u))
	}

	for _, table := range []byte{reminderTable, stateTable} {
		if c.written == nil || c.within.Reminders && table != reminderTable {
			continue
		}

		it, err := c.written.NewIter(&pebble.IterOptions{LowerBound: []byte{table}, UpperBound: []byte{table + 1}})
		if err != nil {
			return err
		}
		defer it.Close()

		sources = append(sources, c.records(it, table))
	}

	merge(sources, byKey, func(next change) bool { return s.Err() == nil && (next.absent || each(next.key, next.Value)) })
	return s.Err()
}

// records reads a table, and jumps over what is outside of the range. A failure ends it, and the store.
func (c *captured) records(it *pebble.Iterator, table byte) source[change] {
	it.First()
	return func() (next change, ok bool) {
		var err error
		for it.Valid() {
			next.key, err = decodeKey(it.Key())
			if err != nil {
				break
			}

			switch kind := next.key.Grain.Kind(); {
			case c.within.Kinds != nil && !c.within.Kinds(kind):
				// kind+zero is the least name after kind, so this skips the whole kind.
				it.SeekGE(appendGrain(nil, table, kind+zero, ""))
				continue
			case next.key.Grain.Key() < c.within.From:
				it.SeekGE(appendGrain(nil, table, kind, c.within.From))
				continue
			}

			value, unread := it.ValueAndErr()
			next.Value, err = decodeValue(value)
			if cmp.Or(unread, err) != nil {
				err = cmp.Or(unread, err)
				break
			}

			it.Next()
			return next, true
		}

		err = cmp.Or(err, it.Error())
		if err != nil {
			c.of.fail(err)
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
		least := -1
		for i := range heads {
			if more[i] && (least < 0 || compare(heads[i], heads[least]) < 0) {
				least = i
			}
		}

		if least < 0 || !yield(heads[least]) {
			return
		}

		taken := heads[least]
		for i, next := range sources {
			if more[i] && (i == least || compare(heads[i], taken) == 0) {
				heads[i], more[i] = next()
			}
		}
	}
}
