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

// The ledger decides that a variable is deleted, and then calls Drop or DropTagged on every silo. A tombstone records that the
// variable is deleted, and consists of a hash of the variable's name (a commit.Tag). Every host keeps the tombstones permanently,
// and drops any data that arrives for those variables. The committer stores a tombstone in the batch that removes the variable, so
// after a restart the tombstone takes effect before the ledger's log is replayed. Purge goes further, and rewrites the files that
// still contain deleted bytes.

var deletedFrom, deletedTo = []byte{0, 'd'}, []byte{0, 'e'}

// tombstones is the set of the name hashes (commit.Tag) of deleted variables. Its lock is a leaf.
type tombstones struct {
	nonEmpty atomic.Bool
	mu       sync.RWMutex
	all      map[commit.Tag]struct{}
}

// has reports whether a variable is deleted. It also checks the variant of the name hash that is combined with the kind
// (commit.Tag.In). That variant is stored for a variable that another region has deleted before its name was known here.
func (d *tombstones) has(id wire.ID) bool {
	if !d.nonEmpty.Load() {
		return false
	}
	return d.hasInFamily(id.Kind(), commit.TagOf(id))
}

func (d *tombstones) hasInFamily(kind string, tag commit.Tag) bool {
	return d.hasTag(tag) || d.hasTag(tag.In(kind))
}

func (d *tombstones) hasTag(tag commit.Tag) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	_, ok := d.all[tag]
	return ok
}

func (d *tombstones) add(tag commit.Tag) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.nonEmpty.Swap(true) {
		d.all = map[commit.Tag]struct{}{}
	}

	d.all[tag] = struct{}{}
}

func (s *store) loadDeleted(d *tombstones) error {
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

// IsDeleted reports whether this silo knows that a variable is deleted.
func (h *Host) IsDeleted(id wire.ID) bool { return h.table.deleted.has(id) }

// IsTagDeleted is IsDeleted for a variable of which the caller knows only the kind and the commit.Tag.
func (h *Host) IsTagDeleted(kind string, tag [16]byte) bool {
	return h.table.deleted.hasInFamily(kind, tag)
}

// checkNotDeleted returns a wire.ErrDeleted for a deleted variable.
func (t *table) checkNotDeleted(id wire.ID) error {
	if t.deleted.has(id) {
		return fmt.Errorf("variable %v: %w", id, wire.ErrDeleted)
	}
	return nil
}

// Drop removes a variable that the ledger has deleted. Watchers have been notified when it returns.
func (h *Host) Drop(id wire.ID) error {
	return h.queue.betweenBatches(func() error {
		tag := commit.TagOf(id)
		h.replicator.markDeleted(id, tag)
		return h.committer.remove([]commit.Tag{tag}, []wire.ID{id})
	})
}

// DropTagged is like Drop, for the deletions in a snapshot of the ledger. If any tombstone is new to this silo, writers wait while
// the names of all variables are hashed.
func (h *Host) DropTagged(tags []commit.Tag) error {
	tags = slices.DeleteFunc(tags, h.table.deleted.hasTag)
	if len(tags) == 0 {
		return nil
	}

	return h.queue.betweenBatches(func() error {
		for _, tag := range tags {
			h.table.deleted.add(tag)
		}

		// The name cannot be recovered from its hash, so the names of all variables are tested, both declared and undeclared.
		var ids []wire.ID
		collect := func(id wire.ID) bool {
			if h.IsDeleted(id) {
				ids = append(ids, id)
			}
			return true
		}

		h.table.ids(collect)
		if err := h.Undeclared(func(id wire.ID, _ []byte) error {
			collect(id)
			return nil
		}); err != nil {
			return err
		}

		h.replicator.forgetDeleted(ids)
		return h.committer.remove(tags, ids)
	})
}

// remove removes deleted variables from memory and from the store. It needs no fsync, because the ledger reports the deletions
// again after a crash.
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
		c.watchBuffers.remove(id)
		changed = append(changed, change{id: id}) // a change without a delta tells watchers of the deletion
	}

	c.unsynced.Store(true)
	if err := storeOf(c.store).commit(b, pebble.NoSync); err != nil {
		return err
	}

	c.watchers.notify(changed)
	return nil
}

// spanOf returns the key range that covers all records of a variable.
func spanOf(id wire.ID) pebble.KeyRange {
	return pebble.KeyRange{Start: prefix(id), End: recordKey(id, 0xff)}
}

// remove forgets a deleted variable. A goroutine that still references it finds it marked as unloaded, and looks it up again.
func (t *table) remove(id wire.ID) {
	var v *variable
	t.mu.Lock()
	if f := t.kinds[id.Kind()]; f != nil {
		v = f.byKey.Get(id.Key())
		f.stubs.drop(id.Key())
		if v != nil {
			v.unloaded.Store(true)
			f.byKey.Delete(id.Key())
			// The sorted lists still have the variable. These counters make the table drop it from them.
			f.residencyChanges++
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
	v.decoded = nil
	v.encodedBytes = nil
	v.hashed = false
	v.nonEmpty = false
}

// skipDeleted empties the entries of deleted variables. They are acknowledged, as if they had come before the deletion.
func (c *committer) skipDeleted(batch []*entry) {
	for _, e := range batch {
		if v := e.variable; v != nil && v.unloaded.Load() && c.table.deleted.has(v.id) {
			e.variable = nil
			e.placement = nil
			e.handoverDue = false
		}
	}
}

// remove drops a deleted variable's buffer of recent changes (watch_buffer.go), and wakes its watchers.
func (wb *watchBuffers) remove(id wire.ID) {
	wb.mu.Lock()
	defer wb.mu.Unlock()

	if t := wb.byID[id]; t != nil {
		wb.bytes -= t.bytes
		if t.grown != nil {
			close(t.grown)
		}
		delete(wb.byID, id)
	}
}

// Purge rewrites the files that contain any data of the deleted variables ids, or data that was removed from the variables of a
// kind. It does the same for all deleted variables of the given families, whose keys need not be known.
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
	if err := h.rewriteAllBases(ctx, kind); err != nil {
		return err
	}

	// The key ranges in p.Gone must have no records left. All of Pebble's table files that overlap the ranges in p.Replaced are
	// rewritten, which drops old values.
	for _, k := range append([]string{kind}, families...) { // not in p.Mixed, because a family in use always has new Pebble tombstones
		p.Replaced = append(p.Replaced, pebble.KeyRange{Start: kindPrefix(k), End: kindEnd(k)})
	}

	return s.whileOpen(func() error { return p.Run(ctx) })
}

// rewriteAllBases replaces the stored records of all variables of a kind with their current states. It works in small batches,
// because writers wait during each batch.
func (h *Host) rewriteAllBases(ctx context.Context, kind string) error {
	var all []wire.ID
	h.Names(kind, func(id wire.ID) { all = append(all, id) })

	for batch := range slices.Chunk(all, unloadBatch) {
		err := h.queue.betweenBatches(func() error {
			b := storeOf(h.store).db.NewBatch()
			for _, id := range batch {
				if v := h.table.get(id); v != nil {
					rewriteBase(b, v)
				}
			}

			return storeOf(h.store).commit(b, pebble.NoSync)
		})

		err = firstError(err, h.table.err(), ctx.Err())
		if err != nil {
			return err
		}
	}

	return nil
}
