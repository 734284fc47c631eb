package crdt

import "math"

// This file serves atomic blocks, and solves two problems.
//
// A block prepares an operation at one replica, and the ledger puts it into effect later, when other operations may have
// come between. ObserveLate makes the operation observe those too, so that it wins over them as it does over what its
// replica held. That is not possible for a draft. Dependent tells whether a draft might have come out differently from the
// later state. If so, and the variable has changed, package variable refuses the draft.
//
// A block also sees its own changes, before the ledger has minted their dots. So the change with the number c gets the
// provisional dots c+1, c+2 and so on, of BlockActor. A later change of the block may observe these. In the ledger, the
// first change gets the dots n+1, n+2 and so on, where n is the minter's counter before it. So Effect shifts the observed
// dots by n-c (Within, translateBlockRun).

// BlockActor is the replica id under which an atomic block sees its own changes before they are committed. No replica
// has this id. If a later change of the block observes such a change, it removes what that change has become.
const BlockActor Actor = draftActor - 1

// Within prepares m for a change of an atomic block, which may have observed earlier changes of the same block. change
// identifies the change, and is a multiple of [BlockDots]. Its provisional dots are the dots of BlockActor that follow that
// counter. before returns the minter as it was when m's replica made an earlier change, or false if the block has no such
// change.
func (m *Minter) Within(change uint64, before func(change uint64) (Minter, bool)) {
	if m.Actor == BlockActor {
		// The block applies the change to its own view, so m mints the provisional dots.
		m.Next = change
		return
	}

	m.rules.block = &blockDots{before}
}

// BlockDots is the largest number of dots that a change may have. Names of changes are multiples of it.
const BlockDots = 1 << 24

// blockDots finds the dots that a block's changes have got.
type blockDots struct {
	before func(change uint64) (Minter, bool)
}

// translateBlockRun translates provisional dots of an earlier change of the block into the dots that m's actor has minted
// for that change. It returns false if the block has no such change.
func (m *Minter) translateBlockRun(r Run) (Run, bool) {
	if m.Actor == BlockActor {
		return r, true
	}
	if m.rules.block == nil {
		return Run{}, false
	}

	change := (r.From - 1) / BlockDots * BlockDots // the number of the change that has these dots
	before, ok := m.rules.block.before(change)
	return Run{m.Actor, before.Next + r.From - change, before.Next + r.To - change}, ok
}

// ObserveLate returns op, which was prepared at another state, after it has also observed what s holds of its
// elements.
func (s *Set[E]) ObserveLate(op SetOp[E]) SetOp[E] {
	op.Observed = alsoObserved(op.Observed, s.Prepare(op).Observed)
	return op
}

// ObserveLate returns op, which was prepared at another state, after it has also observed what s holds of its
// elements.
func (s *RWSet[E]) ObserveLate(op RWSetOp[E]) RWSetOp[E] {
	op.Observed = alsoObserved(op.Observed, s.Prepare(op).Observed)
	return op
}

func alsoObserved(dots, more []Dot) []Dot {
	if len(more) == 0 {
		return dots
	}
	return append(append(make([]Dot, 0, len(dots)+len(more)), dots...), more...)
}

// ObserveLate returns op, which was prepared at another state, with a timestamp above that of r's value.
func (r *Register[V]) ObserveLate(op RegisterOp[V]) RegisterOp[V] {
	if !r.IsEmpty() {
		op.Timestamp = nextStamp(op.Timestamp, r.stamp.at)
	}
	return op
}

// ObserveLate returns op, which was prepared at another state, with timestamps above those of the writes that m holds
// for its keys. An update then applies to m's record, if that is later than the one which it names.
func (m *RegisterMap[K, V]) ObserveLate(op RegisterMapOp[K, V]) RegisterMapOp[K, V] {
	last := map[K]int64{}
	next := func(k K, at int64) int64 {
		held, ok := last[k]
		if !ok {
			held, ok = m.Timestamp(k)
			if !ok {
				held = math.MinInt64
			}
		}

		last[k] = nextStamp(at, held)
		return last[k]
	}

	removes := make([]RegisterMapRemove[K], len(op.Remove))
	for i, e := range op.Remove {
		removes[i] = RegisterMapRemove[K]{e.Key, next(e.Key, e.Timestamp)}
	}

	sets := make([]RegisterMapSet[K, V], len(op.Set))
	for i, e := range op.Set {
		sets[i] = RegisterMapSet[K, V]{e.Key, e.Value, next(e.Key, e.Timestamp)}
	}

	if op.prepared == nil {
		op.prepared = op.Set
	}

	op.Set = sets
	op.Remove = removes
	op.Update = stampUpdates(m, op.Update, func(given int64) int64 { return given })

	return op
}

// Dependent says whether a draft might be a different change if it were made from a later state. This is so if it
// removes what it has observed, or wins only over that. Additions and increments are independent. For your own
// lattice, the parts whose Effect it calls decide. If it calls none, the draft counts as independent.
func Dependent[L Lattice[L]](draft L) bool {
	dependent := false
	if !draft.IsEmpty() {
		if op, ok := any(draft).(Operation[L]); ok {
			own := draft.Clone() // any state will do, because a check makes no delta
			_, _ = op.Effect(&Minter{Actor: draftActor, rules: draftRules{check: true, observed: true, dependent: &dependent}}, own)
		}
	}

	return dependent
}

// Dependent says the same of op as the function Dependent says of a draft.
func (op ORMapOp[K, S]) Dependent() bool { return observes(op.draft.Context()) }

// depends records that a part of the draft is dependent, if Dependent is the caller.
func (m *Minter) depends(dependent bool) {
	if dependent && m != nil && m.rules.dependent != nil {
		*m.rules.dependent = true
	}
}

// observes says whether a draft's context has dots that it did not mint.
func observes(c *Context) bool {
	for r := range c.Runs() {
		if r.Actor != draftActor {
			return true
		}
	}

	return false
}
