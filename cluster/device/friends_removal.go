package device

import (
	"bytes"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// bases.absorb calls unlogged for each entry that leaves a log. An own change that has observed dots under an alias is kept
// as a removal. After a sweep, Friends.step calls review, which checks each removal against the base, and logs a new change
// if the base has an addition that the removal has missed.

// removals completes the removals of this store that have missed an addition of a friend.
//
// The ledger removes only dots that it has, or a friend could remove additions in advance. So a removal misses an addition
// if the device has given that addition up, and its author hands it in later. The device keeps such a removal, and goes on
// following its variable. When a statement has the addition, the device hands in a second change that removes it. That
// change is called the rest: see friends_rest.go.
type removals struct {
	*env
	openings *openings
	logs     *changeLogs
	dueWork  *dueWork
	shared   *sharedSet

	due []wire.ID // the variables whose removals the next step reviews
	// logRest is the method of Machine, and restOfSet the function of that name. The simulator wraps the latter, as it wraps all encodings.
	logRest   func(v *variable, op []byte)
	restOfSet func(base wire.Object, ended []byte, onlyRemoves bool) (op []byte, more bool)
}

// removal is an applied change of this store that removes or replaces dots of friends.
type removal struct {
	commit.Change
	position uint64
	stored   bool
	rest     []byte // the last operation that was made for it since the start
	denied   bool   // the silos have refused that, and the application is told
}

func (r *removal) key() string { return string(friendsPrefix) + numberedKey(removalPrefix, r.position) }

func (rs *removals) load(position uint64, value []byte) error {
	var s storedBatch
	if err := takeStoredBatch(value, &s); err != nil {
		return err
	}

	for _, change := range s.changes {
		c := rs.shared.get(change.Variable)
		c.removals = append(c.removals, &removal{Change: change, position: position, stored: true})
		rs.logs.notePosition(position)
	}

	return nil
}

// isAlias says whether r names dots by an alias.
func isAlias(r crdt.Run) bool { return r.Actor.OnDevice() && !r.Actor.IsOpening() }

// mayMiss says whether an entry is a change of this store that has observed dots of friends.
func (v *variable) mayMiss(e *entry) bool {
	return e.own && e.Refusal == 0 && slices.ContainsFunc(v.observed(e.Op, false), isAlias)
}

// owesRemoval says that a change of this store may miss, or has missed, a friend's addition that it removes.
func (ss *sharedSet) owesRemoval(v *variable) bool {
	c := ss.byID[v.id]
	return c != nil && v.asked && (len(c.removals) > 0 || slices.ContainsFunc(v.log, v.mayMiss))
}

// keepRemoval stores or deletes the record of a removal.
func (ss *sharedSet) keepRemoval(r *removal, keep bool) {
	if keep && !r.stored {
		ss.out.store(r.key(), putStoredBatch(nil, &storedBatch{changes: []commit.Change{r.Change}}))
	} else if !keep && r.stored {
		ss.out.store(r.key(), nil)
	}

	r.stored = keep
}

func (ss *sharedSet) dropRemovals(c *sharedVariable) {
	for _, r := range c.removals {
		ss.keepRemoval(r, false)
	}
	c.removals = nil
}

// unlogged keeps an entry that has left its log, if it may have missed an addition.
func (rs *removals) unlogged(v *variable, e *entry) {
	c := rs.shared.byID[v.id]
	if c == nil {
		return
	}

	for _, r := range c.removals {
		if e.Refusal != 0 && r.rest != nil && bytes.Equal(e.Op, r.rest) {
			r.denied = true
			rs.dueWork.sweepLater()
		}
	}

	if v.mayMiss(e) {
		c.removals = append(c.removals, &removal{Change: e.Change, position: e.position})
		rs.dueWork.sweepLater()
	}
}

// reviewLater has the removals of a variable looked at in the next step.
func (rs *removals) reviewLater(id wire.ID) {
	if !slices.Contains(rs.due, id) {
		rs.due = append(rs.due, id)
	}
}

// review follows a sweep. It finishes the removals whose additions have come, and stores those that still wait for some.
func (rs *removals) review() {
	due := rs.due
	turns := rs.logs.turns
	rs.due = nil

	for _, id := range due {
		c := rs.shared.byID[id]
		v := rs.vars.byID[id]
		if c == nil || v == nil {
			continue
		}

		c.removals = slices.DeleteFunc(c.removals, func(r *removal) bool {
			// A removal is also dropped when its opening is as old as the time for which the ledger remembers a device.
			over := r.denied || rs.finish(c, v, r) || rs.clock.now()-r.Opening.Born > int64(commit.DeviceTime)
			rs.shared.keepRemoval(r, !over)
			return over
		})
	}

	if rs.logs.turns != turns { // a full disk may lose the rests and store later changes. A new opening avoids a gap
		rs.openings.reopen(false)
	}
}

// finish logs the rest of r if the base has a dot that r has missed. It says whether r can be dropped: all additions that r
// has observed have come, and none is left to remove.
//
// It first adds to r.Op the ledger's names that the statement has for its aliases. The rest is then the delta that ends the
// dots with those names. If the base covers that delta, r has missed nothing so far.
func (rs *removals) finish(c *sharedVariable, v *variable, r *removal) bool {
	if r.rest != nil && v.logs(r.rest) { // the last rest still waits for its answer
		return false
	}

	if op := c.translated(v, v.baseState, r.Op); !bytes.Equal(op, r.Op) { // statements have those names only for a while
		rs.shared.keepRemoval(r, false)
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

	if v.byValue(r.Op) { // a set needs an operation with its elements. For other types the delta is an operation
		var more bool
		rest, more = rs.restOfSet(v.baseState(), rest, r.Last == r.After)
		if rest == nil {
			return allCame && !more
		}
	}

	switch {
	case bytes.Equal(rest, r.rest), v.logs(rest): // it was made already
		r.rest = rest
	case len(rs.logs.drafts) > 0 || rs.logs.handingBack > 0: // those come first in their sequences
		rs.reviewLater(v.id)
	default:
		r.rest = rest
		rs.logRest(v, rest)
	}

	return false
}

// logs says that the log has an operation.
func (v *variable) logs(op []byte) bool {
	return slices.ContainsFunc(v.log, func(e *entry) bool { return bytes.Equal(e.Op, op) })
}

// logRest makes the rest of a removal a change of this store, without waiting for the disk.
func (m *Machine) logRest(v *variable, op []byte) {
	m.openings.reopenIfOld()
	after := m.openings.dots(v.id)
	naming := &crdt.Naming{After: after}
	_, _, err := v.lattice.EffectAs(m.openings.current.Name, nil, op, naming)
	found := naming.Found
	if err != nil || found.Rows || found.Stamps { // a type whose Join returns more than is new would count that twice
		return
	}

	e := &entry{Change: commit.Change{Variable: v.id, After: after, Last: after + found.Last - found.First, Op: op}, own: true, timely: true}
	m.addDraft(e)
	m.out.write(e.record())
	m.Stored(1) // it need not be durable: after a crash, the device makes it again
}
