package device

import (
	"bytes"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger removes only what it has, or a friend could remove additions in advance. So a change misses an addition that the device
// has given up, and whose author hands it in later. The device keeps such a change, and goes on following its variable. When a
// statement has the addition, it hands in the rest of the change: see friends_rest.go.

// removal is an applied change of this store that removes or replaces dots of friends.
type removal struct {
	commit.Change
	place  uint64
	stored bool
	rest   []byte // the last operation that this run has made for it
	denied bool   // the silos have refused that, and the application is told
}

func (r *removal) key() string { return string(friendsPrefix) + placeKey(removalPrefix, r.place) }

func (f *Friends) loadRemoval(place uint64, value []byte) error {
	var s storedBatch
	if err := takeStoredBatch(value, &s); err != nil {
		return err
	}
	for _, change := range s.changes {
		c := f.common(change.Variable)
		c.removals, f.m.last = append(c.removals, &removal{Change: change, place: place, stored: true}), max(f.m.last, place)
	}
	return nil
}

func isAlias(r crdt.Run) bool { return r.Actor.OnDevice() && !r.Actor.IsOpening() }

// mayMiss says whether an entry is a change of this store that has observed dots of friends.
func (v *variable) mayMiss(e *entry) bool {
	return e.own && e.Refusal == 0 && slices.ContainsFunc(v.observed(e.Op, false), isAlias)
}

func (f *Friends) owesRemoval(v *variable) bool {
	c := f.commons[v.id]
	return c != nil && v.asked && (len(c.removals) > 0 || slices.ContainsFunc(v.log, v.mayMiss))
}

func (f *Friends) unlogged(v *variable, e *entry) {
	c := f.commons[v.id]
	if c == nil {
		return
	}
	for _, r := range c.removals {
		if e.Refusal != 0 && r.rest != nil && bytes.Equal(e.Op, r.rest) {
			r.denied, f.unsifted = true, true
		}
	}
	if v.mayMiss(e) {
		c.removals, f.unsifted = append(c.removals, &removal{Change: e.Change, place: e.place}), true
	}
}

// reviewRemovals follows a sift. It finishes the removals whose additions have come, and stores those that still wait for some.
func (f *Friends) reviewRemovals() {
	due, turns := f.removing, f.m.turns
	f.removing = nil
	for _, id := range due {
		c, v := f.commons[id], f.m.variables[id]
		if c == nil || v == nil {
			continue
		}
		c.removals = slices.DeleteFunc(c.removals, func(r *removal) bool {
			over := r.denied || f.finish(c, v, r) || f.m.Now()-r.Opening.Born > int64(commit.DeviceTime)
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

// finish makes the rest of a removal if the base has something that it has missed. It says whether the device needs it no more.
func (f *Friends) finish(c *common, v *variable, r *removal) bool {
	if r.rest != nil && v.logs(r.rest) {
		return false
	}
	if op := c.translated(v, v.baseState, r.Op); !bytes.Equal(op, r.Op) { // statements have those names only for a while
		f.keepRemoval(r, false)
		r.Op = op
	}
	allCame := !slices.ContainsFunc(v.observed(r.Op, false), func(run crdt.Run) bool {
		return isAlias(run) && run.To > c.receipt(run.Actor).Dots
	})
	rest := v.ended(&r.Change, func(run crdt.Run, each func(crdt.Run)) {
		if run.Actor == commit.Actor {
			each(run)
		}
	})
	if len(rest) == 0 || v.baseState().Covers(rest) {
		return allCame
	}
	if v.byValue(r.Op) { // the operations of other types have the form of deltas
		var more bool
		if rest, more = f.restOfSet(v.baseState(), rest, r.Last == r.After); rest == nil {
			return allCame && !more
		}
	}
	switch {
	case bytes.Equal(rest, r.rest), v.logs(rest):
		r.rest = rest
	case len(f.m.drafts) > 0 || f.m.returning > 0: // those come first in their sequences
		f.reviewLater(v.id)
	default:
		r.rest = rest
		f.logRest(v, rest)
	}
	return false
}

func (v *variable) logs(op []byte) bool {
	return slices.ContainsFunc(v.log, func(e *entry) bool { return bytes.Equal(e.Op, op) })
}

func (f *Friends) logRest(v *variable, op []byte) {
	m := f.m
	m.renewOpening()
	after := m.dots(v.id)
	naming := &crdt.Naming{After: after}
	_, _, err := v.lattice.EffectAs(m.opening.Name, nil, op, naming)
	found := naming.Found
	if err != nil || found.Rows || found.Stamps { // a type whose Join returns more than is new would count that twice
		return
	}
	e := &entry{Change: commit.Change{Variable: v.id, After: after, Last: after + found.Last - found.First, Op: op}, own: true, timely: true}
	m.enlist(e)
	m.out.Records = append(m.out.Records, e.record())
	m.Stored(1) // it need not be durable: after a crash, the device makes it again
}
