package ledgerdb

import (
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A store snapshot shows the states as of one moment, while the ledger keeps changing. It consists of a snapshot of pebble, and the
// changes that pebble did not have yet. The newest generation is still mutable, so the store snapshot holds a copy-on-write clone
// of its changed keys, and receives each entry that the generation replaces. scan.go merges these sources. A generation is one
// map of the store's cache, and sealing it makes it immutable.

// storeSnapshot implements commit.Captured. The ledger is locked while a store snapshot is created, so creating one copies nothing.
type storeSnapshot struct {
	pebblePart
	keyRange  commit.Range
	unwritten []unwrittenChanges // the newest first
}

// unwrittenChanges holds the changes of one generation at the moment of a store snapshot.
type unwrittenChanges struct {
	*generation
	keys     *keyTree
	replaced map[commit.StateKey]entry // the generation's entries from before later changes; guarded by the store's lock
}

// Capture implements commit.Store.
func (s *store) Capture(r commit.Range) commit.Captured {
	s.mu.Lock()
	defer s.mu.Unlock()

	newest := s.cache[0]
	c := &storeSnapshot{pebblePart: s.pebblePart(), keyRange: r}
	c.unwritten = []unwrittenChanges{{newest, newest.dirty.Clone(), map[commit.StateKey]entry{}}}
	newest.storeSnapshots = append(newest.storeSnapshots, c)

	for _, g := range s.cache[1 : 1+s.unwritten] {
		c.unwritten = append(c.unwritten, unwrittenChanges{generation: g, keys: g.dirty})
	}

	return c
}

// preserve saves the old value of a dirty entry that is about to change. The caller must hold the store's lock.
func (c *storeSnapshot) preserve(k commit.StateKey, old entry) {
	replaced := c.unwritten[0].replaced
	if _, known := replaced[k]; !known {
		replaced[k] = old
	}
}

// changes reads one generation in key order, and skips the keys outside the range.
func (c *storeSnapshot) changes(u unwrittenChanges) source[change] {
	lowerBound := btreemap.Min[commit.StateKey]()
	return func() (change, bool) {
		for {
			k, ok := firstKey(u.keys, lowerBound)
			switch kind := k.Grain.Kind(); {
			case !ok:
				return change{}, false
			case c.keyRange.Kinds != nil && !c.keyRange.Kinds(kind):
				lowerBound = btreemap.GE(commit.StateKey{Grain: wire.NewID(kind+zeroByte, "")})
			case k.Grain.Key() < c.keyRange.From:
				lowerBound = btreemap.GE(commit.StateKey{Grain: wire.NewID(kind, c.keyRange.From)})
			default:
				lowerBound = btreemap.GT(k)
				if !c.keyRange.Reminders || k.State == wire.ReminderState {
					return change{k, c.entry(u, k)}, true
				}
			}
		}
	}
}

func firstKey(keys *keyTree, from btreemap.LowerBound[commit.StateKey]) (first commit.StateKey, ok bool) {
	keys.AscendFunc(from, btreemap.Max[commit.StateKey](), func(k commit.StateKey, _ struct{}) bool {
		first = k
		ok = true
		return false
	})

	return first, ok
}

// entry returns the entry that a key from u.keys had at the moment of the snapshot.
func (c *storeSnapshot) entry(u unwrittenChanges, k commit.StateKey) entry {
	if u.replaced == nil { // the generation was already sealed when the snapshot was taken
		return u.entries[k]
	}

	c.store.mu.Lock()
	defer c.store.mu.Unlock()

	if old, changed := u.replaced[k]; changed {
		return old
	}

	return u.entries[k]
}

// Release implements commit.Captured.
func (c *storeSnapshot) Release() {
	c.store.mu.Lock()
	newest := c.unwritten[0]
	newest.storeSnapshots = slices.DeleteFunc(newest.storeSnapshots, func(other *storeSnapshot) bool { return other == c })
	c.store.mu.Unlock()
	c.pebblePart.Release()
}
