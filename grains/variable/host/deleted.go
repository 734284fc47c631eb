package host

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger decides that a variable is deleted, and then calls Drop or DropTagged on every silo. A tag (commit.Tag) is a
// hash of the variable's name. Every host keeps the tags for good, and drops whatever arrives for those variables. The
// committer stores a tag in the batch that removes the variable, so after a restart the tag counts before the ledger's log
// is applied again. Purge goes further, and rewrites the files that still have deleted bytes.

var deletedFrom, deletedTo = []byte{0, 'd'}, []byte{0, 'e'}

// deletedTags is the set of the tags of deleted variables. Its lock is a leaf.
type deletedTags struct {
	some atomic.Bool
	mu   sync.RWMutex
	all  map[commit.Tag]struct{}
}

// has says whether a variable is deleted. It also tries the tag within the kind, for a variable that another region has
// deleted before its name was known here.
func (d *deletedTags) has(id wire.ID) bool {
	if !d.some.Load() {
		return false
	}
	return d.hasInFamily(id.Kind(), commit.TagOf(id))
}

func (d *deletedTags) hasInFamily(kind string, tag commit.Tag) bool {
	return d.hasTag(tag) || d.hasTag(tag.In(kind))
}

func (d *deletedTags) hasTag(tag commit.Tag) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	_, has := d.all[tag]
	return has
}

func (d *deletedTags) add(tag commit.Tag) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.some.Swap(true) {
		d.all = map[commit.Tag]struct{}{}
	}
	d.all[tag] = struct{}{}
}

func (s *store) loadDeleted(d *deletedTags) error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: deletedFrom, UpperBound: deletedTo})
	if err == nil {
		for ok := it.First(); ok; ok = it.Next() {
			var tag commit.Tag
			copy(tag[:], it.Key()[len(deletedFrom):])
			d.add(tag)
		}
		err = it.Close()
	}
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read which variables are deleted", Err: err}
	}
	return nil
}

// IsDeleted says whether this silo knows that a variable is deleted.
func (h *Host) IsDeleted(id wire.ID) bool { return h.table.deleted.has(id) }

// IsTagDeleted is IsDeleted for a variable of which the caller knows only the kind and the commit.Tag.
func (h *Host) IsTagDeleted(kind string, tag [16]byte) bool {
	return h.table.deleted.hasInFamily(kind, tag)
}

// checkLives returns a wire.ErrDeleted for a deleted variable.
func (t *table) checkLives(id wire.ID) error {
	if t.deleted.has(id) {
		return fmt.Errorf("variable %v: %w", id, wire.ErrDeleted)
	}
	return nil
}

// Drop removes a variable that the ledger has deleted. Watchers have been told when it returns.
func (h *Host) Drop(id wire.ID) error {
	return h.queue.betweenBatches(func() error {
		tag := commit.TagOf(id)
		h.replicator.markDeleted(id, tag)
		return h.committer.remove([]commit.Tag{tag}, []wire.ID{id})
	})
}

// DropTagged is Drop for the deletions in a snapshot of the ledger. If one is new here, writers wait while it hashes all names.
func (h *Host) DropTagged(tags []commit.Tag) error {
	if tags = slices.DeleteFunc(tags, h.table.deleted.hasTag); len(tags) == 0 {
		return nil
	}
	return h.queue.betweenBatches(func() error {
		for _, tag := range tags {
			h.table.deleted.add(tag)
		}
		// A tag does not give the name back, so all names are tested: of declared variables and of undeclared ones.
		var ids []wire.ID
		note := func(id wire.ID) bool {
			if h.IsDeleted(id) {
				ids = append(ids, id)
			}
			return true
		}
		h.table.ids(note)
		if err := h.Undeclared(func(id wire.ID, _ []byte) error { note(id); return nil }); err != nil {
			return err
		}
		h.replicator.forgetDeleted(ids)
		return h.committer.remove(tags, ids)
	})
}

// remove takes deleted variables out of memory and the store. It needs no fsync: the ledger tells them again after a crash.
func (c *committer) remove(tags []commit.Tag, ids []wire.ID) error {
	b := storeOf(c.store).db.NewBatch()
	for _, tag := range tags {
		_ = b.Set(slices.Concat(deletedFrom, tag[:]), nil, nil) // a batch in memory cannot fail
	}
	var changed []change
	for _, id := range ids {
		span := spanOf(id)
		_ = b.DeleteRange(span.Start, span.End, nil)
		c.table.remove(id)
		c.trails.end(id)
		changed = append(changed, change{id: id}) // a nil novelty tells watchers of the deletion
	}
	c.unsynced.Store(true)
	if err := storeOf(c.store).commit(b, pebble.NoSync); err != nil {
		return err
	}
	c.watchers.tell(changed)
	return nil
}

// spanOf has all records of a variable.
func spanOf(id wire.ID) pebble.KeyRange {
	return pebble.KeyRange{Start: prefix(id), End: part(id, 0xff)}
}

// remove forgets a deleted variable. A goroutine that still has it finds it unloaded, and asks the table again.
func (t *table) remove(id wire.ID) {
	var v *variable
	t.mu.Lock()
	if f := t.kinds[id.Kind()]; f != nil {
		v = f.byKey.Get(id.Key())
		if f.stubs.drop(id.Key()); v != nil {
			v.unloaded.Store(true)
			f.byKey.Delete(id.Key())
			// The sorted lists still have the variable. These counters make the table drop it from them.
			f.moves++
			f.stale++
		}
	}
	t.mu.Unlock()
	if v == nil {
		return
	}
	for _, l := range []*idleList{&t.active, &t.emptied, &t.written} {
		l.noteUnloaded(1)
	}
	v.lock()
	defer v.mu.Unlock()
	v.dropUnlogged()
	v.decoded, v.packed, v.hashed, v.filled = nil, nil, false, false
}

// skipDeleted empties the entries of deleted variables. They are acknowledged, as if they had come before the deletion.
func (c *committer) skipDeleted(batch []*entry) {
	for _, e := range batch {
		if v := e.variable; v != nil && v.unloaded.Load() && c.table.deleted.has(v.id) {
			e.variable, e.at, e.handoverDue = nil, nil, false
		}
	}
}

// end drops the trail of a deleted variable, and wakes its watchers.
func (ts *trails) end(id wire.ID) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.of[id]; t != nil {
		if ts.bytes -= t.bytes; t.grown != nil {
			close(t.grown)
		}
		delete(ts.of, id)
	}
}

// Purge replaces the files that have anything of some deleted variables, or what was removed from the variables of a kind. It does
// the same for all deleted variables of some families, whose keys need not be known.
func (h *Host) Purge(ctx context.Context, ids []wire.ID, kind string, families ...string) error {
	s := storeOf(h.store)
	p := pebblefs.Purge{DB: s.db, On: h.cfg.FS, Dir: s.dir, Err: s.err, Logs: s.files}
	for _, id := range ids {
		if !h.IsDeleted(id) {
			return fmt.Errorf("a variable of %s is not deleted here yet", id.Kind())
		}
		p.Gone = append(p.Gone, spanOf(id))
	}
	if len(ids)+len(families) == 0 {
		return nil
	}
	if err := h.rebaseAll(ctx, kind); err != nil {
		return err
	}
	// Gone spans must have no records left. The tables of Replaced spans are all written anew, which drops old values.
	for _, k := range append([]string{kind}, families...) { // not Purge.Mixed: a family in use always has new tombstones
		p.Replaced = append(p.Replaced, pebble.KeyRange{Start: kindPrefix(k), End: kindEnd(k)})
	}
	return s.reading(func() error { return p.Run(ctx) })
}

// rebaseAll stores the variables of a kind as their present states. Writers wait for a few at a time.
func (h *Host) rebaseAll(ctx context.Context, kind string) error {
	var all []wire.ID
	h.Names(kind, func(id wire.ID) { all = append(all, id) })
	for some := range slices.Chunk(all, unloadBatch) {
		err := h.queue.betweenBatches(func() error {
			b := storeOf(h.store).db.NewBatch()
			for _, id := range some {
				if v := h.table.get(id); v != nil {
					rebase(b, v)
				}
			}
			return storeOf(h.store).commit(b, pebble.NoSync)
		})
		if err = firstOf(err, h.table.err(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}
