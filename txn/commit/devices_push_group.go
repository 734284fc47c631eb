package commit

import (
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file applies a group: changes of a device that take effect atomically. pushes.apply calls applyGroup for each group in a
// push. applyGroup first computes all effects (tryGroup), and then records either every change as applied or every change as
// refused. A unit is a group or an ungrouped change.

// Group identifies the group that a change belongs to, and its index in that group. It is zero for an ungrouped change. The
// changes of a group are adjacent in a list. An entry with a group requires [view.Format] 6.
type Group struct {
	ID          uint64 // random, and not 0
	Index, Size uint32
}

// Follows reports whether g is in the same group as other, at a later index.
func (g Group) Follows(other Group) bool {
	return g.ID != 0 && g.ID == other.ID && g.Size == other.Size && g.Index > other.Index
}

// Grouped reports whether the change is in a group.
func (c *Change) Grouped() bool { return c.Group.ID != 0 }

// HasGroup reports whether any change in the push belongs to a group.
func (h HandIn) HasGroup() bool {
	return slices.ContainsFunc(h.Changes, func(c Change) bool { return c.Group != Group{} })
}

// Units yields the changes of each group together, and each ungrouped change by itself.
func Units(changes []Change) iter.Seq[[]Change] {
	return func(yield func([]Change) bool) {
		for rest := changes; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].Group.Follows(rest[n-1].Group) {
				n++
			}

			if !yield(rest[:n:n]) {
				return
			}

			rest = rest[n:]
		}
	}
}

// Whole reports whether a unit contains all changes of its group.
func Whole(unit []Change) bool { return !unit[0].Grouped() || len(unit) == int(unit[0].Group.Size) }

// applyGroup applies all changes of a group, or records them all as refused.
//
// A device pushes only part of a group if it has receipts for the rest. If the ledger lacks that rest, or a change that precedes
// the group, it processes nothing, because another device may still push the complete group.
func (h *pendingPush) applyGroup(group []Change) {
	next, forked := h.unprocessed(group)
	if forked || !Whole(group) {
		for _, c := range next {
			if a := h.answerOf(c); a.Stop == 0 {
				a.Stop = CauseForked
			}
		}

		return
	}

	var effects []effect

	// An applied group is processed all at once. So if some of its changes are already processed, they were refused, and the
	// remaining changes are refused too.
	refusal := effect{cause: CauseInvalid, reason: "another change of its group was refused"}
	if len(next) == len(group) {
		effects, refusal = h.tryGroup(group)
	}

	if h.progress.halted != nil {
		return
	}

	// Remember which variables have changed together, as their dependencies. A refused group has changed no variable.
	h.groups.add(h.Owner, changedVariables(group, effects), h.progress.pos, h.devices.times.adjusted(h.Now))
	for i, c := range next {
		switch a := h.answerOf(c); {
		case effects != nil:
			h.process(c, a, effects[i])
			h.groups.noteApplied(h.progress.pos)
		case a.Stop == 0:
			h.process(c, a, refusal)
		}
	}
}

// changedVariables returns the variables for which the effects of a group have deltas. effects is nil if the group is refused.
func changedVariables(group []Change, effects []effect) (changed []Tie) {
	for i, e := range effects {
		if id := group[i].Variable; len(e.delta) > 0 {
			changed = append(changed, Tie{Variable: TagOf(id), Family: FamilyOf(id.Kind())})
		}
	}

	return changed
}

// unprocessed returns the changes of a group that the ledger has not processed yet. forked reports whether one of them does not
// continue its sequence, or a sequence of the group is stopped.
func (h *pendingPush) unprocessed(group []Change) (next []*Change, forked bool) {
	ends := map[Sequence]Receipt{} // each receipt as it would be after the changes in next
	for i := range group {
		c := &group[i]
		a := h.answerOf(c)
		end, isAdvanced := ends[c.Sequence()]
		if !isAdvanced {
			end = a.Receipt
		}

		forked = forked || a.Stop != 0
		if a.Receipt.hasProcessed(c) {
			continue
		}

		forked = forked || !end.isNext(c)
		end.advance(c)
		next, ends[c.Sequence()] = append(next, c), end
	}

	return next, forked
}

// tryGroup returns the effects of all changes of a group, or the first refusal. It leaves variables and receipts unchanged.
func (h *pendingPush) tryGroup(group []Change) (effects []effect, refusal effect) {
	for i := range group {
		if c := &group[i]; c.Refusal != 0 { // the silo has refused it, so the other changes carry no operations
			return nil, effect{cause: c.Refusal, reason: c.Reason}
		}
	}

	writerStates := map[wire.ID][]byte{}
	for i := range group {
		c := &group[i]
		writerState, changed := writerStates[c.Variable]
		if !changed {
			writerState = h.variables.writerStateOf(c.Variable)
		}

		e := h.effectOf(c, writerState)
		if e.cause != 0 {
			return nil, e
		}

		// Later changes may have observed this one, and need its dot mapping to translate those dots. The receipt is restored on
		// return.
		r := &h.answerOf(c).Receipt
		defer func(before Receipt) { *r = before }(*r)

		r.addDotMapping(e.dotMapping)
		r.advance(c)
		effects = append(effects, e)
		writerStates[c.Variable] = e.writerState
	}

	return effects, effect{}
}
