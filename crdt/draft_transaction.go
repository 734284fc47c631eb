package crdt

import "math"

// This file solves two problems of transactions.
//
// First, a transaction prepares an operation at one replica, and the ledger applies it later, possibly after other operations.
// ObserveLate makes the operation observe those operations too, so that it wins over them just as it wins over the state of its
// replica. That is not possible for a draft, which is a delta without a replica id yet (draft.go). Dependent reports whether a
// draft might have been different if it had been made from the later state. If so, and the variable has changed, package variable
// refuses the draft.
//
// Second, a transaction sees its own changes before the ledger has minted their dots. So each change gets a number c, a multiple
// of BlockDots, and the provisional dots c+1, c+2 and so on, of BlockActor. A later change in the transaction may observe these
// dots. In the ledger, the first change gets the dots n+1, n+2 and so on, where n is the minter's counter before that change. So
// Effect shifts the observed dots by n-c (Within, translateTransactionRun).

// BlockActor is the replica id under which a transaction sees its own changes before they are committed. No replica has this id.
// If a later change in the transaction observes such a change, it removes the committed form of that change.
const BlockActor Actor = draftActor - 1

// Within prepares m for a change in a transaction, which may have observed earlier changes of the same transaction. change
// identifies the change, and is a multiple of [BlockDots]. Its provisional dots are the dots of BlockActor that follow that
// counter. before returns the state of the minter just before m's replica made an earlier change, or false if the transaction has
// no such change.
func (m *Minter) Within(change uint64, before func(change uint64) (Minter, bool)) {
	if m.Actor == BlockActor {
		// The transaction applies the change to its own copy of the state, so m mints the provisional dots.
		m.Next = change
		return
	}

	m.options.transaction = &transactionDots{before}
}

// BlockDots is the maximum number of dots in one change of a transaction. The numbers that identify changes are multiples of it.
const BlockDots = 1 << 24

// transactionDots finds the dots that were assigned to a transaction's changes.
type transactionDots struct {
	before func(change uint64) (Minter, bool)
}

// translateTransactionRun translates provisional dots of an earlier change of the transaction into the dots that m's actor has
// minted for that change. It returns false if the transaction has no such change.
func (m *Minter) translateTransactionRun(r Run) (Run, bool) {
	if m.Actor == BlockActor {
		return r, true
	}
	if m.options.transaction == nil {
		return Run{}, false
	}

	change := (r.From - 1) / BlockDots * BlockDots // the number of the change that has these dots
	before, ok := m.options.transaction.before(change)
	return Run{m.Actor, before.Next + r.From - change, before.Next + r.To - change}, ok
}

// ObserveLate updates op, which was prepared at another state, so that it also observes the dots that s has for its elements.
func (s *Set[E]) ObserveLate(op SetOp[E]) SetOp[E] {
	op.Observed = concatDots(op.Observed, s.Prepare(op).Observed)
	return op
}

// ObserveLate updates op, which was prepared at another state, so that it also observes the dots that s has for its elements.
func (s *RWSet[E]) ObserveLate(op RWSetOp[E]) RWSetOp[E] {
	op.Observed = concatDots(op.Observed, s.Prepare(op).Observed)
	return op
}

func concatDots(dots, more []Dot) []Dot {
	if len(more) == 0 {
		return dots
	}
	return append(append(make([]Dot, 0, len(dots)+len(more)), dots...), more...)
}

// ObserveLate returns op, which was prepared at another state, with a timestamp above that of r's value.
func (r *Register[V]) ObserveLate(op RegisterOp[V]) RegisterOp[V] {
	if !r.IsEmpty() {
		op.Timestamp = nextStamp(op.Timestamp, r.stamp.timestamp)
	}
	return op
}

// ObserveLate returns op, which was prepared at another state, with timestamps above those of the writes that m holds for its
// keys. In a merging map, an update of fields then applies to m's record, if that record was written later than the one that the
// update refers to.
func (m *RegisterMap[K, V]) ObserveLate(op RegisterMapOp[K, V]) RegisterMapOp[K, V] {
	last := map[K]int64{}
	nextTimestamp := func(k K, timestamp int64) int64 {
		current, ok := last[k]
		if !ok {
			current, ok = m.Timestamp(k)
			if !ok {
				current = math.MinInt64
			}
		}

		last[k] = nextStamp(timestamp, current)
		return last[k]
	}

	removes := make([]RegisterMapRemove[K], len(op.Remove))
	for i, e := range op.Remove {
		removes[i] = RegisterMapRemove[K]{e.Key, nextTimestamp(e.Key, e.Timestamp)}
	}

	sets := make([]RegisterMapSet[K, V], len(op.Set))
	for i, e := range op.Set {
		sets[i] = RegisterMapSet[K, V]{e.Key, e.Value, nextTimestamp(e.Key, e.Timestamp)}
	}

	if op.prepared == nil {
		op.prepared = op.Set
	}

	op.Set = sets
	op.Remove = removes
	op.Update = stampUpdates(m, op.Update, func(previous int64) int64 { return previous })

	return op
}

// Dependent reports whether a draft might be a different change if it were made from a later state. This is the case if it
// removes the changes that it has observed, or wins only over them. Additions and increments are independent. For your own
// lattice, the result is determined by the parts whose Effect it calls. If it calls none, the draft counts as independent.
func Dependent[L Lattice[L]](draft L) bool {
	dependent := false
	if !draft.IsEmpty() {
		if op, ok := any(draft).(Operation[L]); ok {
			writerState := draft.Clone() // any state will do, because a check creates no delta
			_, _ = op.Effect(&Minter{Actor: draftActor, options: effectOptions{checkOnly: true, inLexFirst: true, dependent: &dependent}}, writerState)
		}
	}

	return dependent
}

// Dependent is like the function [Dependent], for op.
func (op ORMapOp[K, S]) Dependent() bool { return observesOthers(op.draft.Context()) }

// noteDependent records that a part of the draft is dependent. It has an effect only during a call of Dependent.
func (m *Minter) noteDependent(dependent bool) {
	if dependent && m != nil && m.options.dependent != nil {
		*m.options.dependent = true
	}
}

// observesOthers reports whether a draft's context has dots that it did not mint.
func observesOthers(c *Context) bool {
	for r := range c.Runs() {
		if r.Actor != draftActor {
			return true
		}
	}

	return false
}
