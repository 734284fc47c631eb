package ledgerdb

import (
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A capture shows the states as of one moment, while the ledger goes on. It is a snapshot of pebble, and the changes that
// pebble did not have yet. The newest generation keeps changing, so the capture has a copy-on-write clone of its changed keys,
// and is handed each entry that it replaces. scan.go merges the pieces.

// captured implements commit.Captured. The ledger is locked while it is made, so it copies nothing.
type captured struct {
	pebblePart
	within    commit.Range
	unwritten []unwritten // the newest first
}

// unwritten is the changes of one generation at the moment of a capture.
type unwritten struct {
	*generation
	keys     *keyTree
	replaced map[commit.StateKey]entry // what the generation had before later changes; under the store's lock
}

// Capture implements commit.Store.
func (s *store) Capture(r commit.Range) commit.Captured {
	s.mu.Lock()
	defer s.mu.Unlock()

	newest := s.cache[0]
	c := &captured{pebblePart: s.pebblePart(), within: r}
	c.unwritten = []unwritten{{newest, newest.dirty.Clone(), map[commit.StateKey]entry{}}}
	newest.captures = append(newest.captures, c)

	for _, g := range s.cache[1 : 1+s.unwritten] {
		c.unwritten = append(c.unwritten, unwritten{generation: g, keys: g.dirty})
	}

	return c
}

// preserve is told of a dirty entry before it changes. The store's lock is held.
func (c *captured) preserve(k commit.StateKey, old entry) {
	replaced := c.unwritten[0].replaced
	if _, known := replaced[k]; !known {
		replaced[k] = old
	}
}

// changes reads one generation in the order of the keys, and jumps over what is outside of the range.
func (c *captured) changes(u unwritten) source[change] {
	at := btreemap.Min[commit.StateKey]()
	return func() (change, bool) {
		for {
			k, ok := firstKey(u.keys, at)
			switch kind := k.Grain.Kind(); {
			case !ok:
				return change{}, false
			case c.within.Kinds != nil && !c.within.Kinds(kind):
				at = btreemap.GE(commit.StateKey{Grain: wire.NewID(kind+zero, "")})
			case k.Grain.Key() < c.within.From:
				at = btreemap.GE(commit.StateKey{Grain: wire.NewID(kind, c.within.From)})
			default:
				at = btreemap.GT(k)
				if !c.within.Reminders || k.State == wire.ReminderState {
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

// entry returns what one of u.keys had at the moment of the capture.
func (c *captured) entry(u unwritten, k commit.StateKey) entry {
	if u.replaced == nil { // the generation was sealed before
		return u.entries[k]
	}

	c.of.mu.Lock()
	defer c.of.mu.Unlock()

	if old, changed := u.replaced[k]; changed {
		return old
	}

	return u.entries[k]
}

// Release implements commit.Captured.
func (c *captured) Release() {
	c.of.mu.Lock()
	newest := c.unwritten[0]
	newest.captures = slices.DeleteFunc(newest.captures, func(other *captured) bool { return other == c })
	c.of.mu.Unlock()
	c.pebblePart.Release()
}
