package crdt

import "math"

// draftActor is the placeholder id in operations and in drafts, which are deltas without a replica id yet. Effect replaces it. No
// replica has this id.
const draftActor Actor = math.MaxUint64

// ORMapOp is an operation on an [ORMap] that has not been assigned dots yet. A transaction records it. The replica that applies
// the transaction's log entry then creates the delta under its own replica id, without holding the map. The zero ORMapOp changes
// nothing.
type ORMapOp[K comparable, S DotStore[S]] struct{ draft *ORMap[K, S] }

// Prepare returns the operation for the change that f makes to the map's values. f gets a minter of provisional dots
// for its mutators, and must not change the values.
func (m *ORMap[K, S]) Prepare(f func(v *MapStore[K, S], m *Minter) Change[*MapStore[K, S]]) ORMapOp[K, S] {
	return ORMapOp[K, S]{deltaOf(f(m.Values(), NewDraft()))}
}

// IsZero reports whether op would change nothing.
func (op ORMapOp[K, S]) IsZero() bool { return op.draft.IsEmpty() }

// Effect returns the delta, or nil if there is nothing to change. In the delta, the observed dots are dead, and
// everything new is live under fresh dots of m. m may be nil if nothing is new. Effect needs no state, and the same
// op and minter give the same delta. It does not check the observed dots; see SetOp.Effect.
func (op ORMapOp[K, S]) Effect(m *Minter) *ORMap[K, S] {
	if op.IsZero() {
		return nil
	}

	out := &ORMap[K, S]{}
	var fresh Context
	for d := range op.draft.store.Dots() {
		newDot := m.Mint()
		if !m.isUndo() { // to undo a device's change, its new dots are left dead
			out.store.Take(&op.draft.store, d, newDot)
		}
		fresh.push(Run{newDot.Actor, newDot.Counter, newDot.Counter})
	}

	out.store.keys.ctx = deltaContext(op.draft.Context(), &fresh, m)
	if out.IsEmpty() {
		return nil
	}

	return out
}

// AppendORMapOp appends the encoding of op, message ORMapOp of crdt.proto.
func AppendORMapOp[K comparable, S DotStore[S]](b []byte, op ORMapOp[K, S], keys Codec[K], values Codec[S]) []byte {
	return op.draft.Append(b, keys, values)
}

// DecodeORMapOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeORMapOp[K comparable, S DotStore[S]](b []byte, keys Codec[K], values Codec[S]) (ORMapOp[K, S], error) {
	draft, err := DecodeORMap(b, keys, values)
	if err != nil {
		return ORMapOp[K, S]{}, err
	}

	// Every live dot must belong to the operation (draftActor), and every dot of draftActor must be live.
	seen := uint64(0)
	for r := range draft.Context().Runs() {
		if r.Actor == draftActor {
			seen += r.To - r.From + 1
		}
	}

	for d := range draft.store.Dots() {
		if d.Actor != draftActor {
			return ORMapOp[K, S]{}, &DecodeError{Message: "ORMapOp", Offset: len(b), Reason: "a dot of " + d.String() + " that is no draft"}
		}
	}

	if seen != uint64(draft.Size()) {
		return ORMapOp[K, S]{}, &DecodeError{Message: "ORMapOp", Offset: len(b), Reason: "drafts that are dead"}
	}

	return ORMapOp[K, S]{draft}, nil
}
