package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger removes only what it has, or a friend could remove additions in advance. So a removal misses an addition that the device
// has given up, and whose author hands it in later. The device keeps such a removal, and makes it again when a statement has the
// addition. It observes the same dots as before, so it hits nothing else.

// maxMissed bounds the bytes of those removals for one variable. The oldest go first.
const maxMissed = 256 << 10

// removal is an applied change of this store that has observed dots of friends, and has made nothing of its own.
type removal struct {
	commit.Change
	place  uint64
	stored bool
}

func (r *removal) key() string { return string(friendsPrefix) + placeKey(removalPrefix, r.place) }

func (f *Friends) loadRemoval(place uint64, value []byte) error {
	var s storedBatch
	if err := takeStoredBatch(value, &s); err != nil {
		return err
	}
	for _, change := range s.changes {
		c := f.common(change.Variable)
		c.removals, f.m.last = append(c.removals, &removal{change, place, true}), max(f.m.last, place)
	}
	return nil
}

func (f *Friends) unlogged(v *variable, e *entry) {
	c, p := f.commons[v.id], f.wrapping[e]
	if c == nil || !e.own || e.Refusal != 0 || e.Last > e.After || p != nil && p.final {
		return
	}
	if slices.ContainsFunc(v.observed(e.Op, false), func(r crdt.Run) bool { return !r.Actor.IsOpening() }) {
		c.removals, f.unsifted = append(c.removals, &removal{Change: e.Change, place: e.place}), true
	}
}

// reviewRemovals follows a sift. It repeats the removals whose additions have come, and stores those that still wait for some.
func (f *Friends) reviewRemovals() {
	due, turns := f.removing, f.m.turns
	f.removing = nil
	for _, id := range due {
		c, v := f.commons[id], f.m.variables[id]
		if c == nil || v == nil {
			continue
		}
		bytes := 0
		for _, r := range c.removals {
			bytes += r.Size()
		}
		c.removals = slices.DeleteFunc(c.removals, func(r *removal) bool {
			bytes -= r.Size()
			over := f.finish(c, v, r) || bytes > maxMissed || f.m.Now()-r.Opening.Born > int64(commit.DeviceTime)
			f.keepRemoval(r, !over)
			return over
		})
	}
	if f.m.turns != turns { // a full disk may take later changes and not these, which must leave no gap in a sequence
		f.m.reopen(false)
	}
}

func (f *Friends) keepRemoval(r *removal, keep bool) {
	if keep && !r.stored {
		f.m.store(r.key(), putStoredBatch(nil, &storedBatch{changes: []commit.Change{r.Change}}))
	} else if !keep && r.stored {
		f.m.store(r.key(), nil)
	}
	r.stored = keep
}

func (f *Friends) dropRemovals(c *common) {
	for _, r := range c.removals {
		f.keepRemoval(r, false)
	}
	c.removals = nil
}

// reviewLater has the removals of a variable looked at in the next step.
func (f *Friends) reviewLater(id wire.ID) {
	if !slices.Contains(f.removing, id) {
		f.removing = append(f.removing, id)
	}
}

// finish repeats a removal if the base has something that it has missed. It says whether the device needs it no more.
func (f *Friends) finish(c *common, v *variable, r *removal) bool {
	m := f.m
	op := c.translated(v, v.baseState, r.Op)
	naming := &crdt.Naming{Became: func(crdt.Run, func(crdt.Run)) error { return nil }}
	delta, _, err := v.lattice.EffectAs(r.Opening.Name, nil, op, naming)
	if err != nil || naming.Found.Rows || naming.Found.Stamps { // that would count twice
		return true
	}
	final := !slices.ContainsFunc(v.observed(op, false), func(run crdt.Run) bool {
		return !run.Actor.IsOpening() && run.To > c.receipt(run.Actor).Dots
	})
	if len(delta) == 0 || v.baseState().Covers(delta) {
		return final
	}
	if len(m.drafts) > 0 || m.returning > 0 { // those come first in their sequences
		f.reviewLater(v.id)
		return false
	}
	op, err = v.renamed(op, func(run crdt.Run, each func(crdt.Run)) {
		if run.Actor.IsOpening() { // those are removed, and the ledger may have forgotten their names
			run.Actor = f.alias(f.owner, run.Actor)
		}
		each(run)
	})
	if err != nil {
		return true
	}
	m.renewOpening()
	e := &entry{Change: commit.Change{Variable: v.id, After: m.dots(v.id), Last: m.dots(v.id), Op: op}, own: true, timely: true}
	m.enlist(e)
	m.out.Records = append(m.out.Records, e.record())
	m.Stored(1) // it need not be durable: after a crash, the device has the removal again
	f.wrapping[e].final = final
	return true
}
