package ledgerdb

import (
	"runtime"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A capture shows the states as of one moment, while the ledger goes on. It is a snapshot of pebble, and the changes that
// pebble did not have yet. The newest generation keeps changing, so it hands the capture each entry that it replaces, until
// collect has made a copy. scan.go merges the pieces.

// captured implements commit.Captured. The ledger is locked while it is made, so it copies nothing before its first scan.
type captured struct {
	pebblePart
	within commit.Range
	// Until that scan it has the unwritten generations, the newest first, and what the newest had in place of later changes.
	generations []*generation
	replaced    map[commit.StateKey]entry // under the store's lock

	unwritten [][]change // afterwards, by generation
}

// Capture implements commit.Store.
func (s *store) Capture(r commit.Range) commit.Captured {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &captured{pebblePart: s.pebblePart(), within: r, generations: slices.Clone(s.cache[:1+s.unwritten]), replaced: map[commit.StateKey]entry{}}
	s.cache[0].captures = append(s.cache[0].captures, c)
	return c
}

// preserve is told of an entry before it changes, or of the zero entry before one is added. The store's lock is held.
func (c *captured) preserve(k commit.StateKey, old entry) {
	if _, known := c.replaced[k]; !known {
		c.replaced[k] = old
	}
}

// collectAtOnce is how many entries a scan looks at while it holds up the store.
const collectAtOnce = 256

// collect copies the unwritten changes, once. It releases the store's lock as it goes, so the newest map may change
// meanwhile. Go's range still yields each unchanged entry once, and replaced has the old values of the others.
func (c *captured) collect() {
	all := c.generations
	if all == nil {
		return
	}
	var newest []change
	some := make([]change, 0, collectAtOnce)
	take := func() {
		newest = append(newest, slices.DeleteFunc(some, func(e change) bool { return !e.dirty || !c.within.Has(e.key) })...)
		some = some[:0]
	}
	c.of.mu.Lock()
	for k, e := range all[0].entries {
		if some = append(some, change{k, e}); len(some) == collectAtOnce {
			c.of.mu.Unlock()
			take()
			runtime.Gosched() // a commit may wait for the lock
			c.of.mu.Lock()
		}
	}
	c.of.mu.Unlock()
	c.detach()
	take()
	// For a key that has changed since the capture, the copy may be too new. replaced has the right entry. That is the zero
	// entry for a key that was added later, and changes skips it because it is not dirty.
	newest = slices.DeleteFunc(newest, func(e change) bool { _, changed := c.replaced[e.key]; return changed })
	c.unwritten = [][]change{(&generation{entries: c.replaced}).changes(newest, c.within)}
	for _, g := range all[1:] {
		c.unwritten = append(c.unwritten, g.changes(nil, c.within))
	}
	c.replaced = nil
}

// detach lets go of the generations.
func (c *captured) detach() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	if c.generations != nil {
		g := c.generations[0]
		g.captures, c.generations = slices.DeleteFunc(g.captures, func(other *captured) bool { return other == c }), nil
	}
}

// Release implements commit.Captured.
func (c *captured) Release() {
	c.detach()
	c.pebblePart.Release()
}
