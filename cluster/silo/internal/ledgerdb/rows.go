package ledgerdb

import (
	"cmp"
	"errors"
	"strings"

	"github.com/RaduBerinde/btreemap"
	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements commit.Rows: sorted key-value pairs that are stored next to the states. A generation, which is one map of
// the store's cache, contains only the rows that were changed in it, in a B-tree. A read checks the generations, newest first,
// and then pebble. Rows that are only read are not cached.

type row struct {
	key, value string
	absent     bool
	isNew      bool // it was absent before this generation
}

type rowTree = btreemap.BTreeMap[string, row]

func newRowTree() *rowTree { return btreemap.New[string, row](16, strings.Compare) }

// cost estimates the bytes that a row occupies in a tree whose nodes are half full.
func (r row) cost() int64 { return int64(128 + len(r.key) + len(r.value)) }

// maxLogBytes is how much of the region log (the writes that other regions may still lack) stays in memory, unless pebble is
// busy. The log grows for as long as another region is unreachable, and only its end is read in the meantime.
const maxLogBytes = 1 << 20

// addRowBytes adds the size of a row to the generation's byte counts. bytes may be negative.
func (g *generation) addRowBytes(key string, bytes int64) {
	g.bytes = g.bytes + bytes
	g.rowBytes = g.rowBytes + bytes
	if strings.HasPrefix(key, commit.RegionRows) {
		g.logBytes += bytes
	}
}

// Row implements commit.Rows.
func (s *store) Row(key string) (value string, ok bool) {
	if r, known := s.cachedRow(key); known || !s.beginUse() {
		return r.value, !r.absent
	}
	defer s.endUse()

	b, closer, err := s.db.Load().Get(rowKey(key))
	if err == nil {
		value = string(b)
		err = closer.Close()
	}

	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		s.fail(err)
	}

	return value, err == nil
}

// cachedRow looks a row up in the generations. known is false if pebble has to be asked.
func (s *store) cachedRow(key string) (_ row, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, g := range s.cache {
		if _, r, ok := g.rows.Get(key); ok {
			return r, true
		}
	}

	return row{absent: true}, s.db.Load() == nil
}

// PutRow implements commit.Rows.
func (s *store) PutRow(key, value string) { s.changeRow(row{key: key, value: value}) }

// AddRow implements commit.Rows. The row is known to be new, so removing it in the same generation leaves no tombstone. Most rows
// of due reminders leave their list at once, and each later scan would have to skip their tombstones.
func (s *store) AddRow(key, value string) { s.changeRow(row{key: key, value: value, isNew: true}) }

// RemoveRow implements commit.Rows.
func (s *store) RemoveRow(key string) { s.changeRow(row{key: key, absent: true}) }

func (s *store) changeRow(r row) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.awaitCapacity() {
		return
	}

	newest := s.cache[0]
	if newest.logBytes > maxLogBytes && s.unwritten == 0 {
		s.sealRows()
	}

	if _, old, exists := newest.rows.Get(r.key); exists {
		newest.addRowBytes(r.key, -old.cost())
		r.isNew = old.isNew // only the first change in a generation knows what came before it
	}

	if r.absent && (r.isNew || !s.HasFiles()) { // there is nothing older to hide
		newest.rows.Delete(r.key)
	} else {
		newest.rows.ReplaceOrInsert(r.key, r)
		newest.addRowBytes(r.key, r.cost())
	}
}

// writeRows writes the rows of a generation to pebble. batch must be empty.
func (s *store) writeRows(g *generation, batch *pebble.Batch) (err error) {
	remaining := g.rows.Len()
	g.rows.AscendFunc(btreemap.Min[string](), btreemap.Max[string](), func(_ string, r row) bool {
		if r.absent {
			err = batch.Delete(rowKey(r.key), nil)
		} else {
			err = batch.Set(rowKey(r.key), []byte(r.value), nil)
		}

		remaining--
		if err == nil && (batch.Len() >= batchBytes || remaining == 0) {
			err = cmp.Or(batch.Commit(pebble.NoSync), s.Err())
			batch.Reset()
		}

		return err == nil
	})

	return err
}

// rowsSnapshot implements commit.CapturedRows.
type rowsSnapshot struct {
	pebblePart
	unwritten []*rowTree // the newest first
}

// CaptureRows implements commit.Rows. Only the newest tree still changes, so only that one is cloned.
func (s *store) CaptureRows() commit.CapturedRows {
	s.mu.Lock()
	defer s.mu.Unlock()

	c := &rowsSnapshot{s.pebblePart(), []*rowTree{s.cache[0].rows.Clone()}}
	for _, g := range s.cache[1 : 1+s.unwritten] {
		c.unwritten = append(c.unwritten, g.rows)
	}

	return c
}

// Scan implements commit.CapturedRows.
func (c *rowsSnapshot) Scan(prefix, from string, each func(key, value string) bool) error {
	s := c.store
	if !s.beginUse() {
		return s.Err()
	}
	defer s.endUse()

	var sources []source[row]
	for _, tree := range c.unwritten {
		lowerBound := btreemap.GE(prefix + from)
		sources = append(sources, func() (row, bool) {
			for key, r := range tree.Ascend(lowerBound, btreemap.Max[string]()) {
				lowerBound = btreemap.GT(key)
				return r, strings.HasPrefix(key, prefix)
			}
			return row{}, false
		})
	}

	if c.snapshot != nil {
		it, err := c.snapshot.NewIter(&pebble.IterOptions{LowerBound: rowKey(prefix + from), UpperBound: afterRows(prefix)})
		if err != nil {
			s.fail(err)
			return s.Err()
		}
		defer it.Close()

		sources = append(sources, c.rows(it))
	}

	byKey := func(a, b row) int { return strings.Compare(a.key, b.key) }
	merge(sources, byKey, func(r row) bool { return s.Err() == nil && (r.absent || each(r.key, r.value)) })
	return s.Err()
}

// rows reads the rows that are in pebble. A failure ends the source, and closes the store.
func (c *rowsSnapshot) rows(it *pebble.Iterator) source[row] {
	step := it.First
	return func() (r row, ok bool) {
		var value []byte
		var err error
		ok = step()
		step = it.Next

		if ok {
			value, err = it.ValueAndErr()
			r = row{key: string(it.Key()[1:]), value: string(value)}
		}

		err = cmp.Or(err, it.Error())
		if err != nil {
			c.store.fail(err)
		}

		return r, ok && err == nil
	}
}
